//! Writes YAML that kubectl and Helm read back unchanged, and reads the YAML that only this project reads.
//!
//! The files that users share with kubectl or Helm are YAML 1.1, and are read with `oci_artifact::yaml`.
//!
//! This is the only module that depends on `serde_yaml`, which is archived but has no known defects.

mod writer;

use serde::ser::Error as _;
use serde::{Deserialize as _, Serialize, de::DeserializeOwned};

pub use writer::format_block;

/// A YAML error. Its message includes the line, column and field.
pub type Error = serde_yaml::Error;

/// Parses one YAML document.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    serde_yaml::from_str(text)
}

/// Parses a stream of YAML documents, skipping empty ones.
pub fn documents<T: DeserializeOwned>(text: &str) -> Result<Vec<T>, Error> {
    serde_yaml::Deserializer::from_str(text)
        .map(serde_yaml::Value::deserialize)
        .filter(|value| !matches!(value, Ok(serde_yaml::Value::Null)))
        .map(|value| value.and_then(serde_yaml::from_value))
        .collect()
}

/// Serializes a value as one YAML document that means the same in YAML 1.1 and 1.2. Keys are sorted, as by kubectl.
pub fn to_string<T: Serialize>(value: &T) -> Result<String, Error> {
    Ok(format_block(&serde_json::to_value(value).map_err(Error::custom)?, 0))
}

/// Serializes a value with few quotes, for diffs and for the generated files of this repository.
///
/// kubectl reads some of its strings, such as `yes`, as another type. Never use it for a user's data that a tool reads.
pub fn to_readable_string<T: Serialize>(value: &T) -> Result<String, Error> {
    serde_yaml::to_string(value)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn strings_that_kubectl_would_read_as_another_type_are_quoted() {
        for text in ["yes", "On", "n", "0644", "1_000", "~", "<<", ""] {
            assert_eq!(to_string(&json!({text: text})).unwrap(), format!("\"{text}\": \"{text}\"\n"));
        }
    }
}
