//! HTTP over mutual TLS: server, client and peer authentication.
//!
//! Replicas and agents all have certificates. The subject identifies the holder: the organization is the [`Role`] and
//! the common name is the name. Replicas and members have separate CAs, although one CA may serve both. The member CA
//! also signs for remote agents.
//!
//! Both sides verify the other's certificate. A server passes the client's role and name to its routes as a [`Peer`],
//! and a client rejects a server with an unexpected role or name. Addresses are not verified, so a hub can be reached
//! at any address.
//!
//! [`serve_plain`] serves plain HTTP, with a connection limit and a header timeout.
//!
//! [`Identity`] holds this process's own certificate. It is read at each handshake, so renewal needs no restart.

mod bodies;
mod ca;
mod client;
mod connection_limit;
mod credentials;
mod dialer;
mod identity;
mod open_files;
mod peer;
mod plain;
mod rejections;
mod serve;
mod source;

pub use bodies::{BodyLimiter, BodyLimits, buffer_body};
pub use ca::{CertificateAuthority, Csr, Error as CaError, REPLICA_DNS_NAME, create_csr, generate_key};
pub use client::{anonymous_client, client, client_with_proxy, member_webhook_client, remote_agent_client};
pub use credentials::{CaBundles, Credentials, Error};
pub use dialer::{Dialer, SendError};
pub use identity::Identity;
pub use open_files::raise as raise_open_files;
pub use peer::{MEMBER_ORGANIZATION, Peer, REMOTE_AGENT_ORGANIZATION, REPLICA_ORGANIZATION, Role};
pub use plain::{mark_authenticated, serve_plain, serve_plain_or_tls};
pub use rejections::{RejectionCounters, RejectionReason};
pub use serve::{CloseConnection, Routes, bind, listen, serve, serve_all};
pub use source::Source;
