//! Finds the UIDs that requests have as preconditions. No I/O.

use axum::http::Method;
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object {
    metadata: Identity,
    /// Set in the options of a deletion.
    preconditions: Identity,
}

#[derive(Default, Deserialize)]
struct Identity {
    uid: Option<String>,
}

#[derive(Deserialize)]
struct PatchOperation<'a> {
    op: String,
    path: String,
    #[serde(borrow)]
    value: Option<&'a serde_json::value::RawValue>,
}

/// Returns the UID that an object must have for a write to succeed, if the write has such a precondition.
pub(super) fn find_required_uid(method: &Method, body: &[u8]) -> Option<String> {
    match *method {
        Method::PATCH if body.starts_with(b"[") => {
            let operations: Vec<PatchOperation<'_>> = serde_json::from_slice(body).ok()?;
            let test = operations.first().filter(|first| first.op == "test" && first.path == "/metadata/uid")?;
            serde_json::from_str(test.value?.get()).ok()
        }
        Method::PATCH | Method::PUT => find_uid(body),
        Method::DELETE => serde_json::from_slice::<Object>(body).ok()?.preconditions.uid,
        // A creation ignores the UID.
        _ => None,
    }
}

/// Returns the UID of an object.
fn find_uid(object: &[u8]) -> Option<String> {
    serde_json::from_slice::<Object>(object).ok()?.metadata.uid.filter(|uid| !uid.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_53_only_a_precondition_counts() {
        let object = r#"{"metadata":{"uid":"a"}}"#;
        let cases = [
            (Method::PUT, object, Some("a")),
            (Method::PATCH, object, Some("a")),
            (Method::PATCH, r#"[{"op":"test","path":"/metadata/uid","value":"a"}]"#, Some("a")),
            (Method::DELETE, r#"{"preconditions":{"uid":"a"}}"#, Some("a")),
            (Method::POST, object, None),
            (Method::DELETE, object, None),
            (Method::PATCH, r#"{"metadata":{"uid":""},"spec":{"metadata":{"uid":"a"}}}"#, None),
            (Method::PATCH, r#"[{"op":"add","path":"/metadata/uid","value":"a"}]"#, None),
            (Method::PATCH, r#"[{"op":"test","path":"/metadata/name","value":"a"}]"#, None),
            (Method::DELETE, "", None),
        ];
        for (method, body, expected) in cases {
            assert_eq!(find_required_uid(&method, body.as_bytes()).as_deref(), expected, "{method} {body}");
        }
    }
}
