//! The Secrets that a payload may contain (rule 65). The admission policies of both charts repeat this check in CEL.

use serde_json::Value;

use super::manifest::Manifest;

/// The prefix of the annotations with which a Secret requests the token of a ServiceAccount.
const TOKEN_ANNOTATION_PREFIX: &str = "kubernetes.io/service-account.";

/// The reason why a Secret cannot be rolled out. It names the field, and never contains the Secret's data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// The named field has a value that is not empty.
    #[error(
        "{0} must be empty, because anyone who can read the payload could read it; use External Secrets, or roll out a Flux HelmRelease (see docs/guides/helm-and-kustomize.md#secrets)"
    )]
    Data(&'static str),
    /// The Secret has this type, as JSON.
    #[error("type must be Opaque or kubernetes.io/tls, not {0:.64}")]
    Type(String),
    /// The Secret has this annotation.
    #[error("the annotation {0:.64} must not be set, because it requests a ServiceAccount token")]
    TokenAnnotation(String),
}

impl Manifest {
    /// Accepts objects of other kinds, and empty Secrets of type `Opaque` or `kubernetes.io/tls`. A Secret is empty if
    /// none of its keys has a value.
    pub fn check_secret(&self) -> Result<(), SecretError> {
        if !self.object().is_secret() {
            return Ok(());
        }
        let is_blank = |value: &Value| value.is_null() || value == "";
        for field in ["data", "stringData"] {
            let data = &self.0[field];
            if !data.as_object().map_or(data.is_null(), |keys| keys.values().all(is_blank)) {
                return Err(SecretError::Data(field));
            }
        }
        let secret_type = &self.0["type"];
        if !is_blank(secret_type) && secret_type != "Opaque" && secret_type != "kubernetes.io/tls" {
            return Err(SecretError::Type(secret_type.to_string()));
        }
        let mut annotations = self.0["metadata"]["annotations"].as_object().into_iter().flatten();
        let token = annotations.find(|(key, _)| key.starts_with(TOKEN_ANNOTATION_PREFIX));
        token.map_or(Ok(()), |(key, _)| Err(SecretError::TokenAnnotation(key.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(fields: &str) -> Result<(), SecretError> {
        Manifest(crate::yaml::from_str(&format!("{{apiVersion: v1, kind: Secret, {fields}}}")).unwrap()).check_secret()
    }

    #[test]
    fn rule_65_only_empty_opaque_and_tls_secrets_are_accepted() {
        for fields in ["", "type: Opaque, data: null", "type: kubernetes.io/tls, data: {tls.crt: '', tls.key: null}"] {
            assert_eq!(check(fields), Ok(()), "{fields}");
        }
        assert_eq!(check("data: {a: '', b: Yg==}"), Err(SecretError::Data("data")));
        assert_eq!(check("data: Yg=="), Err(SecretError::Data("data")));
        assert_eq!(check("stringData: {pin: 1234}"), Err(SecretError::Data("stringData")));
        assert!(matches!(check("type: kubernetes.io/service-account-token"), Err(SecretError::Type(_))));
        let annotated = check("metadata: {annotations: {kubernetes.io/service-account.name: admin}}");
        assert!(matches!(annotated, Err(SecretError::TokenAnnotation(_))));
    }
}
