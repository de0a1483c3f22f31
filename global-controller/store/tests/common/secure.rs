//! A certificate authority of a test, and what it signs.

use std::path::Path;
use std::sync::Arc;

use axum::Router;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

pub use mutual_tls::Role;
use mutual_tls::{Credentials, Identity, client, serve};

pub struct Authority(e2e::pki::Authority);

impl Authority {
    pub fn new() -> Self {
        Self(e2e::pki::Authority::new("test authority").unwrap())
    }

    pub fn identity(&self, role: Role, name: &str) -> Arc<Identity> {
        let (ca, own, key) = self.pem(role, name);
        Identity::new(Credentials::from_pem(ca.as_bytes(), own.as_bytes(), key.as_bytes()).unwrap())
    }

    /// Writes credentials as files, for another process.
    pub fn write(&self, role: Role, name: &str, folder: &Path) {
        self.0.write(&self.0.issue(role.organization(), name).unwrap(), folder).unwrap();
    }

    /// The authority, a certificate and its key.
    pub fn pem(&self, role: Role, name: &str) -> (String, String, String) {
        let pair = self.0.issue(role.organization(), name).unwrap();
        (self.0.certificate().to_owned(), pair.certificate, pair.key)
    }

    pub fn client(&self, role: Role, name: &str) -> reqwest::Client {
        client(&self.identity(role, name), Role::Replica).unwrap()
    }

    /// Serves as the replica `name` until `shutdown` fires.
    pub fn serve(
        &self,
        name: &str,
        listener: TcpListener,
        router: Router,
        shutdown: CancellationToken,
    ) -> impl Future<Output = ()> + Send + 'static {
        let identity = self.identity(Role::Replica, name);
        async move { serve(listener, &identity, router, shutdown).await.unwrap() }
    }
}
