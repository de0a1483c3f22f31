//! The options for the member's own Prometheus. They offer the kinds of credentials that the hub's sources have.

use server_client::PrometheusFlags;

use crate::analysis::prometheus::MemberPrometheus;

/// How the agent connects to its cluster's Prometheus. Every file is reloaded when it changes.
#[derive(Clone, Debug, clap::Args)]
pub struct PrometheusOptions {
    /// Base URL of this cluster's Prometheus, for rollouts that are measured from the members. If unset, such rollouts are put
    /// on hold.
    #[arg(long = "prometheus-url", id = "prometheus_url", value_name = "URL")]
    url: Option<String>,
    #[command(flatten)]
    access: PrometheusFlags,
}

impl PrometheusOptions {
    /// Returns the settings, or `None` without a URL.
    ///
    /// # Errors
    ///
    /// Returns the first problem. It never quotes a value, which may be secret.
    pub(super) fn validate(self) -> Result<Option<MemberPrometheus>, String> {
        let Some(url) = &self.url else { return Ok(None) };
        let (url, server) = self.access.to_server(url, "--prometheus-url")?;
        Ok(Some(MemberPrometheus { url, server }))
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use server_client::{Credentials, SecretSource, Server, Username};

    use super::*;

    fn parse(arguments: &str) -> Result<Server, String> {
        let line = format!("agent --prometheus-url=prometheus:9090 {}", arguments.replace("--", "--prometheus-"));
        let matches =
            PrometheusOptions::augment_args(clap::Command::new("agent")).try_get_matches_from(line.split(' '));
        let options = PrometheusOptions::from_arg_matches(&matches.map_err(|error| error.to_string())?).unwrap();
        Ok(options.validate()?.unwrap().server)
    }

    #[test]
    fn each_kind_of_credentials_is_accepted_and_implies_https() {
        let basic = parse("--username=me --password-file=/p").unwrap();
        assert_eq!(basic.credentials, Credentials::Basic { user: Username::Name("me".into()), password: "/p".into() });
        let mutual = parse("--cert-file=/c --key-file=/k").unwrap();
        assert_eq!(mutual.tls.client_certificate, Some(("/c".into(), "/k".into())));
        let keyed = parse("--header-file=X-Key=/key").unwrap();
        assert_eq!(keyed.headers.secret_sources().collect::<Vec<_>>(), [&SecretSource::File("/key".into())]);
        let oauth2 = parse(
            "--oauth2-token-url=https://sso --oauth2-client-id=a --oauth2-client-secret-file=/s --oauth2-param=b=c",
        )
        .unwrap();
        assert!(matches!(&oauth2.credentials, Credentials::OAuth2(config) if config.endpoint_params["b"] == "c"));
        for server in [basic, mutual, keyed, oauth2] {
            assert!(server.address.starts_with("https://"), "{server:?}");
        }
    }

    #[test]
    fn incomplete_or_conflicting_credentials_are_rejected() {
        for (arguments, expected) in [
            ("--username=me", "--prometheus-password-file"),
            ("--key-file=/k", "--prometheus-cert-file"),
            ("--oauth2-token-url=https://sso", "--prometheus-oauth2-client-id"),
            ("--token-file=/t --header-file=Authorization=/a", "at most one"),
            ("--header=Authorization=hunter2", "must not be Authorization"),
            ("--header=X-Api-Key=hunter2", "--prometheus-header-file"),
            (
                "--oauth2-token-url=https://:hunter2@sso --oauth2-client-id=a --oauth2-client-secret-file=/s",
                "without credentials",
            ),
        ] {
            let error = parse(arguments).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}
