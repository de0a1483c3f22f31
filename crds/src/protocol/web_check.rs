//! The request of a web check, and the limits on its URL and headers (rule 69).
//!
//! The hub applies the limits to the spec, and each provider applies them again after placeholders are substituted.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::{WebHeader, WebMethod, is_dns_label};

/// Headers that carry an identity, or that change the target, the method, the protocol or the framing of a request.
/// Each entry also covers the names that continue it after a hyphen.
const RESERVED_HEADERS: [&str; 23] = [
    "accept-encoding",
    "audit-id",
    "authorization",
    "connection",
    "content-length",
    "cookie",
    "expect",
    "forwarded",
    "host",
    "impersonate",
    "keep-alive",
    "proxy",
    "sec-websocket",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "x-forwarded",
    "x-http-method",
    "x-method-override",
    "x-original",
    "x-remote",
    "x-rewrite-url",
];

/// The next step for a URL that is not a Service of the payload.
pub const EXTERNAL_URL_HINT: &str =
    "to call an external server, add it to web.sources in the controller configuration and set web.source";

/// An HTTP request, and the condition that its response must meet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WebCheck {
    /// The entry of `web.sources` that the hub calls, or `None` if agents call a Service.
    pub source: Option<String>,
    /// The path and query below the source's address, or the URL of a Service.
    pub url: String,
    /// The namespace of the Service if the URL has none. Otherwise empty.
    pub default_namespace: String,
    /// The HTTP method.
    pub method: WebMethod,
    /// At most 16 headers.
    pub headers: Vec<WebHeader>,
    /// The body of a POST request. Can be empty.
    pub body: String,
    /// The time for the whole response: 1 to 10 seconds, or up to 30 with a source.
    pub timeout_seconds: u32,
    /// A CEL expression over `result` and `statusCode`.
    pub success_condition: String,
}

/// The parts of `http(s)://SERVICE[.NAMESPACE[.svc[.cluster.local]]][:PORT][/PATH][?QUERY]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceUrl<'a> {
    /// `http` or `https`.
    pub scheme: &'a str,
    /// The name of the Service, a DNS label.
    pub name: &'a str,
    /// The namespace of the Service, a DNS label.
    pub namespace: Option<&'a str>,
    /// The number or the name of a port of the Service.
    pub port: Option<&'a str>,
    /// The percent-encoded path and query. Starts with `/`.
    pub path: String,
}

/// The reason that a URL or a header is not allowed. The text follows the name of the field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WebRequestError {
    /// The URL of a check without a source does not name a Service.
    #[error("must be the URL of a Service, such as http://checkout.shop:8080/health; {EXTERNAL_URL_HINT}")]
    NotAService,
    /// The URL of a check with a source is not a path or a query.
    #[error("must start with / or ? when web.source is set, because it is appended to the source's address")]
    NotAPath,
    /// A server could resolve the path to one outside its prefix.
    #[error("must not have a . or .. segment, //, a backslash, or invalid or double percent-encoding in its path")]
    Traversal,
    /// The URL has a part that is not sent, or that overrides the method.
    #[error("must not contain #, a line break or the parameter _method")]
    Unsupported,
    /// The header is malformed.
    #[error("must have a key of letters, digits, - and _, and a value without line breaks")]
    InvalidHeader,
    /// The header is reserved.
    #[error("is a reserved header; credentials belong in web.sources in the controller configuration")]
    ReservedHeader,
}

impl WebCheck {
    /// Returns the namespace of the Service, or `None` for a source. If the host has a placeholder, so has the result.
    pub fn namespace(&self) -> Option<&str> {
        let (_, host, ..) = split_url(&self.url);
        let namespace = if host.contains("{{") { Some(host) } else { host.split('.').nth(1) };
        self.source.is_none().then(|| namespace.unwrap_or(&self.default_namespace))
    }
}

impl<'a> ServiceUrl<'a> {
    /// Parses a URL without placeholders.
    pub fn parse(url: &'a str) -> Result<Self, WebRequestError> {
        let (scheme, host, port, path) = split_url(url);
        let mut labels = host.splitn(3, '.');
        let name = labels.next().unwrap_or_default();
        let namespace = labels.next();
        let is_service = matches!(scheme, "http" | "https")
            && [Some(name), namespace, port].into_iter().flatten().all(is_dns_label)
            && matches!(labels.next(), None | Some("svc" | "svc.cluster.local" | "svc.cluster.local."));
        if !is_service {
            return Err(WebRequestError::NotAService);
        }
        let path = encode_web_path(&format!("/{}", path.strip_prefix('/').unwrap_or(path)))?;
        Ok(Self { scheme, name, namespace, port, path })
    }
}

/// Returns the scheme, the host, the port and the rest of a URL.
fn split_url(url: &str) -> (&str, &str, Option<&str>, &str) {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let (address, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (host, port) = address.split_once(':').map_or((address, None), |(host, port)| (host, Some(port)));
    (scheme, host, port, path)
}

/// Percent-encodes the characters of a path and query that a URL cannot contain, such as spaces and braces. The result
/// stays below any prefix that it is appended to.
pub fn encode_web_path(text: &str) -> Result<String, WebRequestError> {
    if !text.starts_with(['/', '?']) {
        return Err(WebRequestError::NotAPath);
    }
    let (path, query) = text.split_once('?').unwrap_or((text, ""));
    let mut keys = query.split(['&', ';']).filter_map(|pair| percent_decode(pair.split('=').next()?));
    if text.contains(|char: char| char == '#' || char.is_control()) || keys.any(|key| key == "_method") {
        return Err(WebRequestError::Unsupported);
    }
    let decoded = percent_decode(path).ok_or(WebRequestError::Traversal)?;
    // Some servers drop the rest of a segment after one of these characters, and then resolve the dots.
    let has_dots = decoded.split(['/', ';', '?', '#']).any(|segment| matches!(segment.trim(), "." | ".."));
    if has_dots || path.contains("//") || decoded.contains(|char: char| "%\\".contains(char) || char.is_control()) {
        return Err(WebRequestError::Traversal);
    }
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%".contains(&byte) {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    Ok(encoded)
}

/// Returns `None` for an invalid escape or invalid UTF-8, which lenient decoders interpret in different ways.
fn percent_decode(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.extend(hex::decode(digits).ok()?.into_iter().chain(rest.bytes()));
    }
    String::from_utf8(bytes).ok()
}

impl WebHeader {
    /// Checks that a rollout may send this header.
    pub fn validate(&self) -> Result<(), WebRequestError> {
        let key = normalize_header(&self.key);
        let is_token = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if !is_token || self.value.contains(char::is_control) {
            return Err(WebRequestError::InvalidHeader);
        }
        let mut suffixes = RESERVED_HEADERS.iter().filter_map(|reserved| key.strip_prefix(reserved));
        let is_reserved = suffixes.any(|suffix| suffix.is_empty() || suffix.starts_with('-'));
        if is_reserved { Err(WebRequestError::ReservedHeader) } else { Ok(()) }
    }

    /// Returns whether a server could take this header for the header `name`.
    pub fn has_name(&self, name: &str) -> bool {
        normalize_header(&self.key) == normalize_header(name)
    }
}

/// CGI and the frameworks that follow it do not distinguish `_` from `-`.
fn normalize_header(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_69_only_services_are_called_without_a_source() {
        for (url, namespace, port, path) in [
            ("http://app", "default", None, "/"),
            ("http://app.shop?a=b.c", "shop", None, "/?a=b.c"),
            ("https://app.shop.svc:admin/a/", "shop", Some("admin"), "/a/"),
            ("http://app.shop.svc.cluster.local:8080/a:b", "shop", Some("8080"), "/a:b"),
        ] {
            let check = WebCheck { url: url.into(), default_namespace: "default".into(), ..WebCheck::default() };
            let parsed = ServiceUrl::parse(url).unwrap();
            assert_eq!((parsed.name, parsed.port, parsed.path.as_str()), ("app", port, path));
            assert_eq!(check.namespace(), Some(namespace));
        }
        for host in ["api.example.com", "169.254.169.254", "[::1]", "app.shop@b", "app.shop:80@b", "app.", "a%2Fb", ""]
        {
            assert_eq!(ServiceUrl::parse(&format!("http://{host}/")), Err(WebRequestError::NotAService), "{host}");
        }
        assert_eq!(ServiceUrl::parse("http://app/../../../secrets"), Err(WebRequestError::Traversal));
    }

    #[test]
    fn rule_69_path_cannot_leave_its_prefix() {
        let escapes = "/.. /a/../b /%2e%2E/b /a%2F..%2Fb /%252e /..;/b /%c0%ae /a\\b /%5c //b /%00 /%u002e /.\t./b";
        for text in escapes.split(' ').chain(["@b", ".b", ":1", "https://b", "", "/a#b", "?%5Fmethod=DELETE"]) {
            assert!(encode_web_path(text).is_err(), "{text}");
        }
        assert_eq!(encode_web_path("/a%2Fb/v1.2?q=x{a:b} / ../y").unwrap(), "/a%2Fb/v1.2?q=x%7Ba:b%7D%20/%20../y");
    }

    #[test]
    fn rule_69_identity_and_routing_headers_are_reserved() {
        let validate = |key: &str, value: &str| WebHeader { key: key.into(), value: value.into() }.validate();
        for key in ["Authorization", "HOST", "Impersonate-User", "Upgrade", "X_HTTP_Method_Override"] {
            assert_eq!(validate(key, "a"), Err(WebRequestError::ReservedHeader), "{key}");
        }
        assert_eq!(validate("Tenant", "a\r\nHost: b"), Err(WebRequestError::InvalidHeader));
        assert_eq!(validate("Tenant", "a"), Ok(()));
    }
}
