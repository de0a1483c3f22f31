//! The credentials for a member, as a self-contained kubeconfig with a single context. No I/O.

use kube::config::{AuthInfo, Cluster, Kubeconfig, NamedExtension};
use serde_json::json;
use sha2::{Digest as _, Sha256};

/// The maximum size of a kubeconfig in a Secret.
const MAX_BYTES: usize = 256 * 1024;

/// A kubeconfig with a single context. Two values are equal if their entire content is equal.
#[derive(Clone)]
pub struct MemberAccess {
    kubeconfig: Kubeconfig,
    hash: [u8; 32],
}

impl PartialEq for MemberAccess {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash
    }
}

impl std::fmt::Debug for MemberAccess {
    /// Omits the credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemberAccess").field("context", &self.kubeconfig.current_context).finish_non_exhaustive()
    }
}

impl MemberAccess {
    /// Parses the current context of a kubeconfig from a Secret, or returns a human-readable error.
    ///
    /// The author of the Secret must not be able to make this process run commands, read files or connect through a
    /// proxy.
    pub fn from_secret(bytes: &[u8]) -> Result<Self, String> {
        let mut kubeconfig = kubeconfig::parse(bytes, MAX_BYTES).map_err(|error| error.to_string())?;
        drop_unused_fields(&mut kubeconfig);
        let only = match kubeconfig.contexts.as_slice() {
            [only] => Some(&only.name),
            _ => None,
        };
        let access = Self::from_context(&kubeconfig, kubeconfig.current_context.as_ref().or(only).map(String::as_str))?;
        let (cluster, user) = access.cluster_and_user();
        check_secret_fields(cluster, user)?;
        Ok(access)
    }

    /// Extracts one context from a kubeconfig, by default the current one, with only its cluster and user.
    pub fn from_context(kubeconfig: &Kubeconfig, context: Option<&str>) -> Result<Self, String> {
        let reduced = kubeconfig::select_context(kubeconfig, context).map_err(|error| error.to_string())?;
        // The kubeconfig was parsed from text, so serialization cannot fail. A `Value` sorts the keys of its hash maps.
        let hash = Sha256::digest(serde_json::to_value(&reduced).unwrap_or_default().to_string()).into();
        Ok(Self { kubeconfig: reduced, hash })
    }

    /// Returns the kubeconfig.
    pub fn kubeconfig(&self) -> &Kubeconfig {
        &self.kubeconfig
    }

    /// Returns the namespace for the agent's state, if the context names a valid one in [`crds::AGENT_EXTENSION`].
    pub fn agent_namespace(&self) -> Option<&str> {
        find_agent_namespace(self.kubeconfig.contexts.first()?.context.as_ref()?.extensions.as_ref()?)
    }

    /// Returns a hash of the context's name and of where it leads. Credentials and file names do not affect it.
    pub fn fingerprint(&self) -> String {
        let (Cluster { server, certificate_authority_data, tls_server_name, proxy_url, .. }, _) =
            self.cluster_and_user();
        let proxy = proxy_url.as_deref().and_then(|url| url.rsplit('@').next());
        let parts =
            json!([self.kubeconfig.current_context, server, certificate_authority_data, tls_server_name, proxy]);
        crds::short_sha256(&parts.to_string())
    }

    fn cluster_and_user(&self) -> (Cluster, AuthInfo) {
        let cluster = self.kubeconfig.clusters.first().and_then(|entry| entry.cluster.clone());
        let user = self.kubeconfig.auth_infos.first().and_then(|entry| entry.auth_info.clone());
        (cluster.unwrap_or_default(), user.unwrap_or_default())
    }
}

fn find_agent_namespace(extensions: &[NamedExtension]) -> Option<&str> {
    let entry = extensions.iter().find(|entry| entry.name == crds::AGENT_EXTENSION)?;
    entry.extension.get("namespace")?.as_str().filter(|namespace| crds::is_dns_label(namespace))
}

/// Drops the free-form fields of all entries except for the agent's namespace, because a remote agent keeps the
/// kubeconfigs of all its members in memory.
fn drop_unused_fields(kubeconfig: &mut Kubeconfig) {
    for entry in &mut kubeconfig.clusters {
        entry.other.clear();
        if let Some(cluster) = &mut entry.cluster {
            cluster.other.clear();
            cluster.extensions = None;
        }
    }
    for entry in &mut kubeconfig.auth_infos {
        entry.other.clear();
        if let Some(user) = &mut entry.auth_info {
            user.other.clear();
            user.extensions = None;
        }
    }
    for entry in &mut kubeconfig.contexts {
        entry.other.clear();
        if let Some(context) = &mut entry.context {
            context.other.clear();
            context.extensions = context.extensions.as_deref().and_then(find_agent_namespace).map(|namespace| {
                let extension = json!({"namespace": namespace});
                vec![NamedExtension { name: crds::AGENT_EXTENSION.to_owned(), extension }]
            });
        }
    }
}

/// Rejects the first field that is not allowed in a kubeconfig from a Secret.
fn check_secret_fields(cluster: Cluster, user: AuthInfo) -> Result<(), String> {
    let plugins = [
        ("user.exec is not allowed because it runs a command", user.exec.is_some()),
        ("user.auth-provider is not allowed because its token cannot be refreshed", user.auth_provider.is_some()),
    ];
    if let Some((problem, _)) = plugins.iter().find(|(_, is_set)| *is_set) {
        return Err(format!("{problem}; use a token or a client certificate"));
    }
    if user.token_file.is_some() {
        return Err("user.tokenFile is not allowed because it references a file; use user.token".to_owned());
    }
    let files = [
        ("cluster.certificate-authority", cluster.certificate_authority),
        ("user.client-certificate", user.client_certificate),
        ("user.client-key", user.client_key),
    ];
    if let Some((field, _)) = files.iter().find(|(_, path)| path.is_some()) {
        return Err(format!(
            "{field} is not allowed because it references a file; embed it with kubectl config view --flatten"
        ));
    }
    if cluster.proxy_url.is_some() {
        return Err("cluster.proxy-url is not allowed; set HTTPS_PROXY on the remote agents instead".to_owned());
    }
    let server = cluster.server.unwrap_or_default();
    if !server.starts_with("https://") {
        return Err(format!("cluster.server '{server}' is not an https URL"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kubeconfig(cluster: &str, user: &str) -> String {
        format!(
            "
apiVersion: v1
kind: Config
current-context: east
contexts:
- {{name: west, context: {{cluster: west, user: west}}}}
- {{name: east, context: {{cluster: c, user: u}}}}
clusters:
- {{name: c, cluster: {{{cluster}}}}}
- {{name: west, cluster: {{server: 'https://west'}}}}
users:
- {{name: u, user: {{{user}}}}}
"
        )
    }

    #[test]
    fn kubeconfig_is_reduced_to_current_context() {
        let access = MemberAccess::from_secret(kubeconfig("server: 'https://east'", "token: t").as_bytes()).unwrap();
        let (cluster, user) = access.cluster_and_user();
        assert_eq!((cluster.server.as_deref(), user.token.is_some()), (Some("https://east"), true));
        assert_eq!((access.kubeconfig.clusters.len(), access.kubeconfig.contexts.len()), (1, 1));
        assert!(!format!("{access:?}").contains("token"));
        let renewed = MemberAccess::from_secret(kubeconfig("server: 'https://east'", "token: t2").as_bytes()).unwrap();
        assert_ne!(access, renewed);
    }

    #[test]
    fn aliases_work_but_cannot_expand_a_kubeconfig() {
        let base = kubeconfig("server: &server 'https://east'", "token: *server");
        let parse = |anchor: &str, aliases: usize| {
            let text = format!("{base}a: &a {anchor}\nb: [{}]", "*a,".repeat(aliases));
            MemberAccess::from_secret(text.as_bytes())
        };
        for anchor in [format!("[{}]", "{k: 0},".repeat(500)), "x".repeat(50_000)] {
            parse(&anchor, 2).unwrap();
            assert!(parse(&anchor, 50).unwrap_err().contains("aliases expanded"));
        }
        let tags = format!("%TAG !t! tag:{}\n---{base}a: &a [{}]", "x".repeat(50_000), "!t!a b,".repeat(50));
        assert!(MemberAccess::from_secret(tags.as_bytes()).is_err());
    }

    #[test]
    fn kubeconfig_cannot_embed_json() {
        let base = kubeconfig("server: 'https://east'", "token: t");
        let parse = |value: &str| MemberAccess::from_secret(format!("{base}x: [{value}]").as_bytes());
        parse("{a: null, b: true, c: -1, d: 1, e: 1.5, f: , g: {}, <<: {h: text}}").unwrap();
        for key in [
            "$serde_json::private::RawValue",
            r#""\x24serde_json::private::RawValue""#,
            "!!binary JHNlcmRlX2pzb246OnByaXZhdGU6OlJhd1ZhbHVl",
        ] {
            assert!(parse(&format!("{{{key}: '[]'}}")).is_err(), "{key}");
        }
    }

    #[test]
    fn secret_kubeconfig_keeps_no_unused_fields() {
        let unused = "x: unused, extensions: [{name: e, extension: unused}]";
        let agent = format!("{{name: {}, extension: {{namespace: agent, x: unused}}}}", crds::AGENT_EXTENSION);
        let text = format!(
            "{{{unused}, preferences: {{{unused}}},
            contexts: [{{name: x, x: unused, context: {{cluster: c, user: u, x: unused, extensions: [{agent}]}}}}],
            clusters: [{{name: c, x: unused, cluster: {{server: 'https://c', {unused}}}}}, {{name: d, cluster: {{server: unused}}}}],
            users: [{{name: u, x: unused, user: {{{unused}}}}}]}}"
        );
        let access = MemberAccess::from_secret(text.as_bytes()).unwrap();
        let kept = serde_json::to_string(access.kubeconfig()).unwrap();
        assert!(!kept.contains("unused"), "{kept}");
        assert_eq!(access.agent_namespace(), Some("agent"));
    }

    #[test]
    fn secret_kubeconfig_cannot_run_commands_or_read_files() {
        let server = "server: 'https://east'";
        for (cluster, user, field) in [
            (server, "exec: {command: sh, apiVersion: client.authentication.k8s.io/v1}", "user.exec"),
            (server, "auth-provider: {name: gcp}", "user.auth-provider"),
            (server, "tokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token", "user.tokenFile"),
            (server, "client-certificate: a.crt", "user.client-certificate"),
            (server, "client-key: a.key", "user.client-key"),
            ("server: 'https://east', certificate-authority: ca.crt", "token: t", "cluster.certificate-authority"),
            ("server: 'https://east', proxy-url: 'http://proxy'", "token: t", "cluster.proxy-url"),
            ("server: 'http://east'", "token: t", "cluster.server"),
        ] {
            let reason = MemberAccess::from_secret(kubeconfig(cluster, user).as_bytes()).unwrap_err();
            assert!(reason.starts_with(field), "{reason}");
        }
    }

    #[test]
    fn invalid_kubeconfig_returns_descriptive_error() {
        for (text, expected) in [
            ("{}", "no context defined"),
            ("[", "invalid kubeconfig"),
            ("current-context: a", "context 'a' not found"),
            ("contexts: [{name: a}, {name: b}]", "current-context is not set"),
        ] {
            let reason = MemberAccess::from_secret(text.as_bytes()).unwrap_err();
            assert!(reason.contains(expected), "{text}: {reason}");
        }
        let reason = MemberAccess::from_secret(b"users: [{name: u, user: {token: sesame}]").unwrap_err();
        assert!(reason.contains("line 1") && !reason.contains("sesame"), "{reason}");
        assert!(MemberAccess::from_secret(&vec![b'a'; MAX_BYTES + 1]).unwrap_err().contains("maximum"));
    }
}
