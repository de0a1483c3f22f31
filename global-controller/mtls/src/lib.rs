//! HTTP over mutual TLS: the server, the client, and who is at the other end.
//!
//! Controllers, their peers and agents all carry certificates. The subject says who somebody is: the organization is
//! the [`Role`], the common name is the name. Replicas and members have authorities of their own, though one may serve both;
//! that of members signs for hosts, too. Both sides check it: a server hands the caller's [`Peer`] to the routes, and a client refuses a server of another role,
//! or name, than it wants. Addresses prove nothing and are not compared, so a hub may be reached under any.
//!
//! Plain HTTP is served in the same way, with the same bounds ([`serve_plain`]).
//!
//! [`Identity`] holds our own certificate. It is looked up at each handshake, so a renewed one needs no restart.

mod authority;
mod bodies;
mod client;
mod credentials;
mod identity;
mod open_files;
mod peer;
mod plain;
mod refusals;
mod seats;
mod serve;

pub use authority::{Authority, Error as AuthorityError, Request, new_key, request};
pub use bodies::{Bodies, gather};
pub use client::{client, client_for_host, client_of_member, client_through, stranger};
pub use credentials::{Credentials, Error, TrustedAuthorities};
pub use identity::Identity;
pub use open_files::raise as raise_open_files;
pub use peer::{HOST_ORGANIZATION, MEMBER_ORGANIZATION, Peer, REPLICA_ORGANIZATION, Role};
pub use plain::serve_plain;
pub use refusals::{Reason, Refusals};
pub use serve::{LastAnswer, Routes, serve, serve_all};
