//! Prometheus addresses that rollouts specify. The syntax is deliberately strict, so that no other URL parser can
//! derive a different origin.

use std::fmt;
use std::str::FromStr;

use super::serde_text::as_text;

/// The maximum length of an address, in bytes.
const MAX_BYTES: usize = 512;

/// The base URL of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    text: String,
    origin: Origin,
}

/// A scheme, host and port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    scheme: String,
    host: String,
    port: u16,
}

/// The error returned when a string is not a valid [`Address`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "must be a lowercase http:// or https:// URL of at most 512 bytes, with a host name or IPv4 address, an optional port, an optional path of letters, digits and . _ ~ - : /, and optional parameters"
)]
pub struct AddressError;

impl Address {
    /// Returns whether the address's origin is one of `origins`.
    pub fn has_origin_in(&self, origins: &[Origin]) -> bool {
        origins.contains(&self.origin)
    }

    /// Returns the scheme, host and port of the address.
    pub fn origin(&self) -> &Origin {
        &self.origin
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let (base, parameters) = text.split_once('?').unwrap_or((text, ""));
        let Some((scheme, rest)) = base.split_once("://") else {
            let is_https = base.split('/').next().is_some_and(|authority| authority.ends_with(":443"));
            return format!("{}://{text}", if is_https { "https" } else { "http" }).parse();
        };
        let default_port = match scheme {
            "http" => 80,
            "https" => 443,
            _ => return Err(AddressError),
        };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (authority, None),
        };
        let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
        let is_host = host.bytes().all(|byte| is_alphanumeric(byte) || matches!(byte, b'.' | b'-'))
            && [host.bytes().next(), host.bytes().next_back()].iter().all(|end| end.is_some_and(is_alphanumeric));
        let is_path = path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._~-:/".contains(&byte))
            && parameters.bytes().all(|byte| byte.is_ascii_graphic() && !b"#@".contains(&byte));
        let port = match port {
            None => default_port,
            Some(port) if port.bytes().all(|byte| byte.is_ascii_digit()) => port.parse().map_err(|_| AddressError)?,
            Some(_) => return Err(AddressError),
        };
        if !(is_host && is_path && port > 0 && text.len() <= MAX_BYTES) {
            return Err(AddressError);
        }
        let origin = Origin { scheme: scheme.to_owned(), host: host.to_owned(), port };
        Ok(Self { text: text.to_owned(), origin })
    }
}

impl FromStr for Origin {
    type Err = AddressError;

    /// Parses an address that has no path or parameters, which would suggest a restriction that is not enforced.
    fn from_str(text: &str) -> Result<Self, AddressError> {
        let Address { text, origin } = text.parse()?;
        let has_no_path = text.trim_end_matches('/').matches('/').count() == 2 && !text.contains('?');
        if has_no_path { Ok(origin) } else { Err(AddressError) }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scheme, host, port } = self;
        match (scheme.as_str(), port) {
            ("http", 80) | ("https", 443) => write!(f, "{scheme}://{host}"),
            _ => write!(f, "{scheme}://{host}:{port}"),
        }
    }
}

as_text!(Address);
as_text!(Origin);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_46_origin_is_scheme_host_and_port() {
        let allowed: Vec<Origin> =
            ["https://prometheus.example.com", "http://10.0.0.1:9090"].map(|text| text.parse().unwrap()).into();
        for (address, is_allowed) in [
            ("https://prometheus.example.com", true),
            ("https://prometheus.example.com:443/base/", true),
            ("http://10.0.0.1:9090", true),
            ("http://prometheus.example.com", false),
            ("https://prometheus.example.com:9090", false),
            ("https://prometheus.example.com.evil.org", false),
            ("https://evil.org/prometheus.example.com", false),
            ("http://10.0.0.1", false),
            ("10.0.0.1:9090/select/0:1/prometheus?extra_label=a=b", true),
            ("prometheus.example.com:443", true),
            ("prometheus.example.com", false),
            ("evil.org?https://prometheus.example.com", false),
        ] {
            assert_eq!(address.parse::<Address>().unwrap().has_origin_in(&allowed), is_allowed, "{address}");
        }
    }

    #[test]
    fn rule_46_ambiguous_addresses_are_rejected() {
        for text in [
            "",
            "//prometheus",
            "ftp://prometheus",
            "https://",
            "https://me:secret@prometheus",
            "https://prometheus\\@evil.org",
            "https://prometheus?@evil.org",
            "https://prometheus/#f",
            "https://prometheus/%2e",
            "https://Prometheus",
            "HTTPS://prometheus",
            "https://prometheus:",
            "https://prometheus:0",
            "https://prometheus:65536",
            "https://prometheus:+9090",
            "https://prometheus.",
            "https://[::1]",
            " https://prometheus",
        ] {
            assert_eq!(text.parse::<Address>(), Err(AddressError), "{text}");
        }
        assert!(
            "https://prometheus/base".parse::<Origin>().is_err() && "https://prometheus?a=b".parse::<Origin>().is_err()
        );
    }

    #[test]
    fn origin_omits_default_port() {
        for (text, written) in [("https://a:443", "https://a"), ("http://a:443", "http://a:443"), ("a:80/", "http://a")]
        {
            assert_eq!(text.parse::<Origin>().unwrap().to_string(), written);
        }
    }
}
