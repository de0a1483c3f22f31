//! The address of a server, in the forms that users copy from the documentation of Prometheus-compatible systems.

use std::fmt;

use reqwest::Url;

/// Parameters that decide what is evaluated, and whether partial or delayed data is acceptable. Only the client sets
/// them.
const RESERVED_PARAMETERS: [&str; 9] =
    ["query", "time", "start", "end", "step", "timeout", "partial_response", "deny_partial_response", "nocache"];
/// The paths of the query API, which the client appends itself.
const API_PATHS: [&str; 3] = ["/api/v1/query_range", "/api/v1/query", "/api/v1"];
/// The ends of the paths that receive or export samples.
const WRITE_PATHS: [&str; 7] =
    ["/write", "/remote_write", "/push", "/v1/receive", "/v1/import", "/v1/read", "/v1/metrics"];
/// The ends of the paths of web UIs.
const UI_PATHS: [&str; 5] = ["/graph", "/vmui", "/explore", "/targets", "/alerts"];

/// The base URL of a query API. `Display` and `Debug` omit the parameters, which may be secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Address(Url);

/// The reason why a string is not an [`Address`]. It never quotes the string, which may contain a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The string is not an http or https URL.
    #[error("must be an http or https URL, such as https://prometheus.example.com:9090")]
    Malformed,
    /// The URL is that of a remote-write or similar endpoint.
    #[error(
        "is a remote-write or remote-read URL; use the query URL, such as https://HOST/prometheus or /select/0/prometheus"
    )]
    NotForQueries,
    /// The URL has a placeholder or a variable.
    #[error("must not contain a placeholder or variable, because an address is used as written")]
    Placeholder,
    /// The URL is that of a web page.
    #[error("is the URL of a web UI; remove the page, such as /graph or /vmui, and its parameters")]
    WebUi,
}

impl Address {
    /// Parses an address. Without a scheme, it is https if the port is 443. Otherwise it is http.
    ///
    /// # Errors
    ///
    /// Fails if `text` is not an http or https URL without a user name, or is a known endpoint that does not serve queries.
    pub fn parse(text: &str) -> Result<Self, AddressError> {
        Self::parse_with_default_scheme(text, "http://")
    }

    /// Like [`Self::parse`], but an address without a scheme is always https. Use this if credentials or certificates are
    /// configured for the address.
    pub fn parse_preferring_https(text: &str) -> Result<Self, AddressError> {
        Self::parse_with_default_scheme(text, "https://")
    }

    fn parse_with_default_scheme(text: &str, default_scheme: &str) -> Result<Self, AddressError> {
        let text = text.trim();
        let authority = text.split(['/', '?', '#']).next().unwrap_or_default();
        let scheme = match authority {
            scheme if scheme.ends_with(':') => "",
            "" => return Err(AddressError::Malformed),
            host if host.ends_with(":443") => "https://",
            _ => default_scheme,
        };
        let mut url = Url::parse(&format!("{scheme}{text}")).map_err(|_| AddressError::Malformed)?;
        // An unescaped slash in a password would turn the rest of the password into the path, which is displayed.
        let has_user = text.split('?').next().is_some_and(|base| base.contains('@'));
        if !matches!(url.scheme(), "http" | "https") || has_user {
            return Err(AddressError::Malformed);
        }
        let is_variable = |rest: &str| rest.starts_with(|char: char| char.is_alphabetic() || "{(".contains(char));
        if text.contains("{{") || text.split('$').skip(1).any(is_variable) {
            return Err(AddressError::Placeholder);
        }
        let path = url.path().trim_end_matches('/').to_owned();
        if path.starts_with("/insert/") || WRITE_PATHS.iter().any(|end| path.ends_with(end)) {
            return Err(AddressError::NotForQueries);
        }
        if UI_PATHS.iter().any(|end| path.ends_with(end)) || url.query_pairs().any(|(name, _)| name == "g0.expr") {
            return Err(AddressError::WebUi);
        }
        let parameters = url.query_pairs().into_owned();
        let parameters: Vec<_> = parameters.filter(|(name, _)| !RESERVED_PARAMETERS.contains(&name.as_str())).collect();
        url.set_path(API_PATHS.iter().find_map(|api| path.strip_suffix(api)).unwrap_or(&path));
        url.set_fragment(None);
        url.set_query(None);
        if !parameters.is_empty() {
            url.query_pairs_mut().extend_pairs(parameters);
        }
        Ok(Self(url))
    }

    /// Returns true if the scheme is https.
    pub fn is_https(&self) -> bool {
        self.0.scheme() == "https"
    }

    /// Returns the URL of an API endpoint, such as `query`.
    pub(crate) fn endpoint_url(&self, endpoint: &str) -> Url {
        let mut url = self.0.clone();
        url.set_path(&format!("{}/api/v1/{endpoint}", self.0.path().trim_end_matches('/')));
        url
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.0.origin().ascii_serialization(), self.0.path().trim_end_matches('/'))
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_addresses_lead_to_the_query_api() {
        for (text, expected) in [
            ("http://a:9090/", "http://a:9090/api/v1/query"),
            ("a:9090", "http://a:9090/api/v1/query"),
            ("a:443/api/prom", "https://a/api/prom/api/v1/query"),
            ("http://a/prometheus/", "http://a/prometheus/api/v1/query"),
            ("http://a/select/0:1/prometheus/api/v1", "http://a/select/0:1/prometheus/api/v1/query"),
            ("http://a/api/v1/query_range?query=up&step=1", "http://a/api/v1/query"),
            ("http://a?dedup=true&partial_response=true", "http://a/api/v1/query?dedup=true"),
            (
                "a/api/v1/query?extra_label=a=b&extra_label=c=d",
                "http://a/api/v1/query?extra_label=a%3Db&extra_label=c%3Dd",
            ),
            ("[::1]:9090", "http://[::1]:9090/api/v1/query"),
        ] {
            assert_eq!(Address::parse(text).unwrap().endpoint_url("query").as_str(), expected);
        }
        assert!(Address::parse_preferring_https("a:9090").unwrap().is_https());
    }

    #[test]
    fn other_urls_are_rejected_with_advice() {
        for (text, expected) in [
            ("", AddressError::Malformed),
            ("http://a/select/${TENANT}/prometheus", AddressError::Placeholder),
            ("ftp://a", AddressError::Malformed),
            ("me:secret@a/query", AddressError::Malformed),
            ("https://me:1/secret@a", AddressError::Malformed),
            ("https://a/api/prom/push", AddressError::NotForQueries),
            ("http://a/api/v1/receive", AddressError::NotForQueries),
            ("http://a/insert/0/prometheus", AddressError::NotForQueries),
            ("http://a/select/0/vmui/#/?g0.expr=up", AddressError::WebUi),
            ("http://a/query?g0.expr=up", AddressError::WebUi),
        ] {
            assert_eq!(Address::parse(text), Err(expected), "{text}");
        }
    }

    #[test]
    fn rule_46_parameters_are_never_displayed() {
        let address = Address::parse("https://a/base?tenant=secret").unwrap();
        assert_eq!(format!("{address} {address:?}"), "https://a/base https://a/base");
    }
}
