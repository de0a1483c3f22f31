//! Runs real etcd processes, built from the Go module.

use std::path::PathBuf;
use std::time::Duration;

use e2e::assets::{Assets, Tool};
use e2e::process::{Launch, Process};
use e2e::progress::Progress;
use etcd_client::{Certificate, Client, ConnectOptions, Identity, Permission, TlsOptions};

use crate::common::TIMEOUT;
use crate::common::tls::{Ca, Role};

/// Name and password of the user whose permissions are limited to `/clusterrollout/`.
pub const ROLLOUT_USER: &str = "rollout";
/// Name and password of the administrator.
pub const ROOT_USER: &str = "root";
const ETCD_MEMBERS: usize = 3;

/// A three-member etcd cluster.
pub struct Servers {
    certificate_authority: Ca,
    dir: tempfile::TempDir,
    /// Each member's client URL and peer URL.
    addresses: Vec<(String, String)>,
    running: Vec<Process>,
    users: bool,
    /// If true, each member signs auth tokens with its own key.
    separate_tokens: bool,
}

impl Servers {
    /// Reserves ports without starting any member.
    pub fn new() -> Self {
        let listeners: Vec<_> =
            (0..2 * ETCD_MEMBERS).map(|_| std::net::TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let urls: Vec<_> =
            listeners.iter().map(|listener| format!("https://{}", listener.local_addr().unwrap())).collect();
        let addresses = urls.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect();
        let servers = Self {
            certificate_authority: Ca::new(),
            dir: tempfile::tempdir().unwrap(),
            addresses,
            running: Vec::new(),
            users: false,
            separate_tokens: false,
        };
        let (ca, certificate, key) = servers.certificate_authority.pem(Role::Replica, "etcd");
        for (name, text) in [("ca", ca), ("certificate", certificate), ("key", key)] {
            std::fs::write(servers.file(name), text).unwrap();
        }
        servers
    }

    /// Makes each member always reject the other members' tokens, as a lagging member does briefly.
    pub fn with_separate_tokens(mut self) -> Self {
        for index in 0..ETCD_MEMBERS {
            std::fs::write(self.file(&format!("token-key-{index}")), format!("the key of member {index}")).unwrap();
        }
        self.separate_tokens = true;
        self
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.addresses.iter().map(|(client, _)| client.clone()).collect()
    }

    pub fn has_users(&self) -> bool {
        self.users
    }

    /// Returns the CA, certificate and key for a client.
    pub fn client_pem(&self) -> (String, String, String) {
        self.certificate_authority.pem(Role::Replica, "controller")
    }

    /// Starts all members and waits until they respond.
    pub async fn start(&mut self) {
        let assets = Assets::ensure(&[Tool::Etcd], &Progress::stderr()).await.unwrap();
        for index in 0..ETCD_MEMBERS {
            let launch = Launch::new(assets.path(Tool::Etcd)).args(self.arguments(index));
            self.running.push(Process::start(&launch, &self.file(&format!("log-{index}"))).unwrap());
        }
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        loop {
            let user = self.users.then_some(ROOT_USER);
            let client = tokio::time::timeout(TIMEOUT, self.try_client(user)).await;
            let response = match client {
                Ok(Ok(mut client)) => tokio::time::timeout(Duration::from_secs(1), client.get("any", None))
                    .await
                    .map(|response| response.is_ok()),
                _ => Ok(false),
            };
            if response == Ok(true) {
                return;
            }
            assert!(tokio::time::Instant::now() < deadline, "etcd did not start in time: {}", self.logs());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Kills all members.
    pub fn kill(&mut self) {
        self.running.clear();
    }

    /// Adds an administrator and a user that is limited to the store's keys, and enables authentication.
    pub async fn add_users(&mut self) {
        let mut client = self.client(None).await;
        for user in [ROOT_USER, ROLLOUT_USER] {
            client.user_add(user, user, None).await.unwrap();
            client.role_add(user).await.unwrap();
            client.user_grant_role(user, user).await.unwrap();
        }
        let permission = Permission::read_write("/clusterrollout/").with_prefix();
        client.role_grant_permission(ROLLOUT_USER, permission).await.unwrap();
        client.auth_enable().await.unwrap();
        self.users = true;
    }

    /// Returns a plain etcd client. It uses only one member, because the others may not know its token yet.
    pub async fn client(&self, user: Option<&str>) -> Client {
        self.try_client(user).await.unwrap()
    }

    async fn try_client(&self, user: Option<&str>) -> Result<Client, etcd_client::Error> {
        let (ca, certificate, key) = self.client_pem();
        let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(ca));
        let mut options = ConnectOptions::new().with_tls(tls.identity(Identity::from_pem(certificate, key)));
        if let Some(user) = user {
            options = options.with_user(user, user);
        }
        Client::connect(&self.endpoints()[..1], Some(options)).await
    }

    fn arguments(&self, index: usize) -> Vec<String> {
        let (client, peer) = &self.addresses[index];
        let names = self.addresses.iter().enumerate().map(|(index, (_, peer))| format!("member-{index}={peer}"));
        let members = names.collect::<Vec<_>>().join(",");
        let name = format!("member-{index}");
        let mut arguments = vec![format!("--name={name}"), format!("--data-dir={}", self.file(&name).display())];
        arguments.extend([format!("--listen-client-urls={client}"), format!("--advertise-client-urls={client}")]);
        arguments.extend([format!("--listen-peer-urls={peer}"), format!("--initial-advertise-peer-urls={peer}")]);
        arguments.extend([format!("--initial-cluster={members}"), "--initial-cluster-state=new".to_owned()]);
        for (flag, name) in [("trusted-ca-file", "ca"), ("cert-file", "certificate"), ("key-file", "key")] {
            let path = self.file(name);
            arguments.extend([format!("--{flag}={}", path.display()), format!("--peer-{flag}={}", path.display())]);
        }
        if self.separate_tokens {
            let key = self.file(&format!("token-key-{index}"));
            arguments.push(format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.display()));
            // Clients authenticate repeatedly, so make it cheap.
            arguments.push("--bcrypt-cost=4".to_owned());
        }
        // These tests do not cover durability, and never simulate a power failure.
        let switches = ["--client-cert-auth", "--peer-client-cert-auth", "--unsafe-no-fsync", "--log-level=error"];
        arguments.extend(switches.map(str::to_owned));
        arguments
    }

    fn logs(&self) -> String {
        let logs = (0..ETCD_MEMBERS).map(|index| std::fs::read_to_string(self.file(&format!("log-{index}"))));
        logs.map(Result::unwrap_or_default).collect::<Vec<_>>().join("\n")
    }
}
