//! Parses `oci://` URLs and digests. Their parts become request paths, so nothing like `..`, `?` or `@` is accepted.

use oci_client::Reference;

use crate::error::{Error, printable};

/// Returns true if the text is `oci://HOST`, optionally followed by path segments.
pub fn is_url_prefix(text: &str) -> bool {
    let Some(rest) = text.strip_prefix("oci://") else { return false };
    let mut segments = rest.split('/');
    let address = segments.next().unwrap_or_default();
    let (host, port) = address.split_once(':').unwrap_or((address, "443"));
    !rest.contains(char::is_uppercase) && is_name(host) && port.parse::<u16>().is_ok() && segments.all(is_name)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

/// Parses `oci://HOST/REPOSITORY[:TAG]`.
pub(crate) fn parse_url(url: &str, default_tag: &str) -> Result<Reference, Error> {
    let (untagged, tag) = url.rsplit_once(':').filter(|(_, tag)| is_name(tag)).unwrap_or((url, default_tag));
    let parts = untagged.strip_prefix("oci://").and_then(|rest| rest.split_once('/'));
    if is_url_prefix(untagged)
        && let Some((host, repository)) = parts
    {
        return Ok(Reference::with_tag(host.to_owned(), repository.to_owned(), tag.to_owned()));
    }
    Err(Error::Reference(printable(url), "oci://HOST/REPOSITORY in lowercase, with an optional :TAG"))
}

pub(crate) fn check_digest(digest: &str) -> Result<(), Error> {
    match digest.strip_prefix("sha256:") {
        Some(hex) if hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit()) => Ok(()),
        _ => Err(Error::Reference(printable(digest), "sha256: and 64 hexadecimal digits")),
    }
}
