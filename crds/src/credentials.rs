//! Recognizes the credentials in URLs and the names of confidential settings (rule 98).
//!
//! The charts repeat these rules in `_common.tpl`.

/// Stands for a value that was removed.
pub const REDACTED: &str = "REDACTED";
/// The names of confidential parameters and headers, in lowercase and without punctuation.
pub const SECRET_NAMES: [&str; 6] = ["auth", "jwt", "key", "pass", "pwd", "sig"];
/// The ends of such names, as in `X-Api-Key`, `private_token` and `adminPassword`.
pub const SECRET_SUFFIXES: [&str; 18] = [
    "accesskey",
    "apikey",
    "applicationkey",
    "authkey",
    "authorization",
    "cookie",
    "credential",
    "credentials",
    "licensekey",
    "passphrase",
    "passwd",
    "password",
    "privatekey",
    "secret",
    "secretkey",
    "signature",
    "subscriptionkey",
    "token",
];

/// Returns the letters and digits of a name in lowercase, so that `apiKey`, `api_key` and `API-Key` are equal.
pub fn normalize_name(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
}

/// Returns true if a parameter or a header of this name holds a credential.
pub fn is_secret_name(name: &str) -> bool {
    let name = normalize_name(name);
    SECRET_NAMES.contains(&name.as_str()) || SECRET_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Returns true if an address has a user name, a password or a confidential parameter. The scheme is optional.
pub fn is_in_address(address: &str) -> bool {
    let url = if address.contains("://") { address.to_owned() } else { format!("https://{address}") };
    redact_url(&url, is_secret_name) != url
}

/// Removes the user name and the password from each URL in a text, and replaces the values of confidential parameters.
pub fn redact(text: &str) -> String {
    redact_where(text, is_secret_name)
}

/// Like [`redact`], with another test for the name of a parameter. A parameter without `=` has an empty name.
pub fn redact_where(text: &str, is_secret: fn(&str) -> bool) -> String {
    if !text.contains("://") && !text.contains('?') {
        return text.to_owned();
    }
    // A backslash starts an escape in JSON and in the messages of Go programs.
    let is_delimiter = |letter: char| letter.is_whitespace() || matches!(letter, '"' | '\\');
    let mut redacted = String::with_capacity(text.len());
    for piece in text.split_inclusive(is_delimiter) {
        let word = piece.trim_end_matches(|letter| is_delimiter(letter) || "'`),.:;".contains(letter));
        redacted.extend([&redact_url(word, is_secret), &piece[word.len()..]]);
    }
    redacted
}

/// Redacts a word, which may be a list of URLs, or a path with a query.
fn redact_url(word: &str, is_secret: fn(&str) -> bool) -> String {
    let mut parts = word.split("://");
    let mut url = parts.next().unwrap_or_default().to_owned();
    for rest in parts {
        let before = url.to_ascii_lowercase();
        // Git hosts and registries accept a token as the user name. `ssh://git@` and `postgres://app@` only name a user.
        let is_user_secret = ["http", "https", "oci"].iter().any(|scheme| before.ends_with(scheme));
        let start = find_host(rest).filter(|start| is_user_secret || rest[..*start].contains(':'));
        url.extend(["://", &rest[start.unwrap_or(0)..]]);
    }
    let Some(start) = url.find(['?', '#']).filter(|start| url[..*start].contains('/') || *start == 0) else {
        return url;
    };
    let (base, query) = url.split_at(start + 1);
    let mut redacted = base.to_owned();
    for piece in query.split_inclusive(['?', '&', '#']) {
        let parameter = piece.trim_end_matches(['?', '&', '#']);
        let (name, value) = parameter.split_once('=').unwrap_or(("", parameter));
        let kept = if !value.is_empty() && is_secret(name) { REDACTED } else { value };
        redacted.extend([&parameter[..parameter.len() - value.len()], kept, &piece[parameter.len()..]]);
    }
    redacted
}

/// Returns the position after `USER:PASSWORD@` in what follows the scheme of a URL.
fn find_host(rest: &str) -> Option<usize> {
    let head = rest.split(['/', '?', '#']).next().unwrap_or_default();
    // What follows the colon is not a port if the password has a delimiter that is not escaped.
    let is_cut = !head.starts_with('[')
        && head.split_once(':').is_some_and(|(_, port)| !port.bytes().all(|byte| byte.is_ascii_digit()));
    let at = head.rfind('@').or_else(|| rest.rfind('@').filter(|_| is_cut))?;
    (!rest[at..].starts_with("@sha256:")).then_some(at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_98_credentials_are_removed_from_every_url_in_a_text() {
        for (text, expected) in [
            ("https://ci:MARK@a/b@c", "https://a/b@c"),
            ("git::HTTPS://MARK@a//b?ref=v1", "git::HTTPS://a//b?ref=v1"),
            ("'oci://ci:MA@RK@a:5000/b', and postgres://app:MARK@db.", "'oci://a:5000/b', and postgres://db."),
            ("https://ci:MA/R?K@a/b", "https://a/b"),
            ("https://ci:MARK@a,https://ci:MARK@b", "https://a,https://b"),
            (
                r#"{"error":"Get \"http://a?x=1&authKey=MARK\""}"#,
                r#"{"error":"Get \"http://a?x=1&authKey=REDACTED\""}"#,
            ),
            ("GET /status?api_key=MARK#access-token=MARK", "GET /status?api_key=REDACTED#access-token=REDACTED"),
            ("GET ?token=MARK", "GET ?token=REDACTED"),
        ] {
            assert_eq!(redact(text), expected);
            assert_eq!(redact(expected), expected);
        }
        assert_eq!(
            redact_where("https://a?MARK&b=MARK&ref=v1", |name| name != "ref"),
            "https://a?REDACTED&b=REDACTED&ref=v1"
        );
    }

    #[test]
    fn text_without_credentials_is_unchanged() {
        for text in [
            "ssh://git@example.com/a oci://a:5000/b@sha256:0 http://[::1]:80/a@b https://a?mail=b@c",
            "User \"oidc:ann@example.com\" cannot get it. Why? ü?://",
            "http://a?dedup=true&extra_label=team=shop&token=",
        ] {
            assert_eq!(redact(text), text);
        }
    }

    #[test]
    fn address_needs_no_scheme() {
        assert!(["me:MARK@a:9090", "a?authKey=MARK", "http://me:MA RK@a"].into_iter().all(is_in_address));
        assert!(!["a:9090?dedup=true", "[::1]:9090"].into_iter().any(is_in_address));
    }
}
