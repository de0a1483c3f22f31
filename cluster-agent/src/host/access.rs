//! The access to a member: a kubeconfig with one context, whose credentials stand in itself. No I/O.

use kube::config::{AuthInfo, Cluster, Kubeconfig};
use sha2::{Digest as _, Sha256};

/// Largest kubeconfig that makes sense.
pub const MAX_BYTES: usize = 256 * 1024;

/// A kubeconfig of one context. Two are equal if all that is in them is.
#[derive(Clone)]
pub struct Access {
    kubeconfig: Kubeconfig,
    hash: [u8; 32],
}

impl PartialEq for Access {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash
    }
}

impl std::fmt::Debug for Access {
    /// Leaves the credentials out.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Access").field("context", &self.kubeconfig.current_context).finish_non_exhaustive()
    }
}

impl Access {
    /// The present context of a kubeconfig from a Secret; else, for people, what is wrong with it. Whoever writes such a
    /// Secret must not have programs run here, files read, or connections made elsewhere.
    pub fn from_secret(bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() > MAX_BYTES {
            return Err(format!("it has {} bytes, at most {MAX_BYTES}", bytes.len()));
        }
        let text = std::str::from_utf8(bytes).map_err(|_| "it is no text".to_owned())?;
        let kubeconfig = Kubeconfig::from_yaml(text).map_err(|error| format!("it is no kubeconfig: {error}"))?;
        let context = match &kubeconfig.current_context {
            Some(name) if !name.is_empty() => name.clone(),
            _ => kubeconfig.contexts.first().map(|first| first.name.clone()).ok_or("it has no context")?,
        };
        let access = Self::of(&kubeconfig, &context)?;
        let (cluster, user) = access.parts();
        match forbidden(cluster, user) {
            Some(why) => Err(why),
            None => Ok(access),
        }
    }

    /// One context of a kubeconfig, with nothing of the others.
    pub fn of(kubeconfig: &Kubeconfig, context: &str) -> Result<Self, String> {
        let mut one = Kubeconfig { current_context: Some(context.to_owned()), ..kubeconfig.clone() };
        one.contexts.retain(|known| known.name == context);
        let found = one.contexts.first().and_then(|known| known.context.clone());
        let found = found.ok_or_else(|| format!("it has no context '{context}'"))?;
        one.clusters.retain(|known| known.name == found.cluster);
        one.auth_infos.retain(|known| Some(&known.name) == found.user.as_ref());
        if one.clusters.first().and_then(|known| known.cluster.as_ref()).is_none() {
            return Err(format!("it has no cluster '{}', which context '{context}' names", found.cluster));
        }
        // What was read as text can be written as text.
        let hash = Sha256::digest(serde_json::to_vec(&one).unwrap_or_default()).into();
        Ok(Self { kubeconfig: one, hash })
    }

    /// The kubeconfig.
    pub fn kubeconfig(&self) -> &Kubeconfig {
        &self.kubeconfig
    }

    fn parts(&self) -> (Cluster, AuthInfo) {
        let cluster = self.kubeconfig.clusters.first().and_then(|known| known.cluster.clone());
        let user = self.kubeconfig.auth_infos.first().and_then(|known| known.auth_info.clone());
        (cluster.unwrap_or_default(), user.unwrap_or_default())
    }
}

/// The field of a kubeconfig that is not taken from a Secret, and what to do about it.
fn forbidden(cluster: Cluster, user: AuthInfo) -> Option<String> {
    let programs = [("user.exec", user.exec.is_some()), ("user.auth-provider", user.auth_provider.is_some())];
    if let Some((field, _)) = programs.iter().find(|(_, is_set)| *is_set) {
        return Some(format!("{field} runs a program, which is refused: put a token or a client certificate into it"));
    }
    let files = [
        ("cluster.certificate-authority", cluster.certificate_authority),
        ("user.tokenFile", user.token_file),
        ("user.client-certificate", user.client_certificate),
        ("user.client-key", user.client_key),
    ];
    if let Some((field, _)) = files.iter().find(|(_, path)| path.as_ref().is_some_and(|path| !path.is_empty())) {
        return Some(format!("{field} names a file, which is refused: kubectl config view --flatten puts it in"));
    }
    if cluster.proxy_url.is_some_and(|url| !url.is_empty()) {
        return Some("cluster.proxy-url is refused: the host has to reach the API server itself".to_owned());
    }
    let server = cluster.server.unwrap_or_default();
    (!server.starts_with("https://")).then(|| format!("cluster.server '{server}' is no https URL"))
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
    fn a_kubeconfig_is_reduced_to_its_present_context() {
        let access = Access::from_secret(kubeconfig("server: 'https://east'", "token: t").as_bytes()).unwrap();
        let (cluster, user) = access.parts();
        assert_eq!((cluster.server.as_deref(), user.token.is_some()), (Some("https://east"), true));
        assert_eq!((access.kubeconfig.clusters.len(), access.kubeconfig.contexts.len()), (1, 1));
        assert!(!format!("{access:?}").contains("token"));
        let renewed = Access::from_secret(kubeconfig("server: 'https://east'", "token: t2").as_bytes()).unwrap();
        assert_ne!(access, renewed);
    }

    #[test]
    fn a_kubeconfig_of_a_secret_runs_no_program_and_reads_no_file() {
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
            let why = Access::from_secret(kubeconfig(cluster, user).as_bytes()).unwrap_err();
            assert!(why.starts_with(field), "{why}");
        }
    }

    #[test]
    fn what_is_no_kubeconfig_is_said_in_words() {
        for (text, words) in [("{}", "no context"), ("[", "no kubeconfig"), ("current-context: a", "no context 'a'")] {
            let why = Access::from_secret(text.as_bytes()).unwrap_err();
            assert!(why.contains(words), "{text}: {why}");
        }
        assert!(Access::from_secret(&vec![b'a'; MAX_BYTES + 1]).unwrap_err().contains("at most"));
    }
}
