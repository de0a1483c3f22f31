//! Parses kubeconfig files.

use std::path::Path;

use kube::config::Kubeconfig;
use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value, json};
use serde_saphyr::DuplicateKeyPolicy;

use crate::Error;

/// The maximum size of a kubeconfig file, in bytes. It fits a thousand contexts with embedded certificates.
const MAX_FILE_BYTES: usize = 8 * 1024 * 1024;
/// The bytes of the size limit that allow one YAML node. A parsed node needs less than 1 KiB, so a kubeconfig needs at
/// most 40 times its size limit.
const BYTES_PER_NODE: usize = 26;

/// Reads a kubeconfig file. Relative paths in it are resolved against its directory.
///
/// # Errors
///
/// Fails if the file cannot be read, exceeds 8 MiB or is malformed.
pub fn read(path: &Path) -> Result<Kubeconfig, Error> {
    let describe = |reason: String| Error(format!("kubeconfig '{}' cannot be read: {reason}", path.display()));
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map(|file| std::io::Read::take(file, MAX_FILE_BYTES as u64 + 1));
    file.and_then(|mut file| std::io::copy(&mut file, &mut bytes)).map_err(|error| describe(error.to_string()))?;
    let mut kubeconfig = parse(&bytes, MAX_FILE_BYTES).map_err(|error| describe(error.0))?;
    let clusters = kubeconfig.clusters.iter_mut().filter_map(|entry| entry.cluster.as_mut());
    let mut paths: Vec<_> = clusters.filter_map(|cluster| cluster.certificate_authority.as_mut()).collect();
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|entry| entry.auth_info.as_mut()) {
        let files = [&mut user.client_certificate, &mut user.client_key, &mut user.token_file];
        paths.extend(files.into_iter().flatten());
        // A command without a separator is searched in `PATH`.
        let command = user.exec.as_mut().and_then(|exec| exec.command.as_mut());
        paths.extend(command.filter(|command| command.contains(std::path::is_separator)));
    }
    for file in paths {
        *file = path.parent().unwrap_or(path).join(&*file).to_string_lossy().into_owned();
    }
    Ok(kubeconfig)
}

/// Parses a kubeconfig in YAML or JSON, encoded in UTF-8 or UTF-16. No I/O.
///
/// As in kubectl, only the first document counts, and a null or an empty string is the same as an unset field.
///
/// # Errors
///
/// Fails if the text is malformed, or exceeds `max_bytes` before or after its aliases are expanded.
pub fn parse(bytes: &[u8], max_bytes: usize) -> Result<Kubeconfig, Error> {
    if bytes.len() > max_bytes {
        return Err(Error(format!("size exceeds the maximum of {max_bytes} bytes")));
    }
    let text = decode_text(bytes).ok_or_else(|| Error("not valid UTF-8 or UTF-16".to_owned()))?;
    let max_nodes = max_bytes / BYTES_PER_NODE;
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        budget: serde_saphyr::budget! {
            max_nodes: max_nodes,
            max_total_scalar_bytes: max_bytes,
            max_recorded_anchor_events: max_nodes,
            max_recorded_anchor_bytes: max_bytes,
        },
    };
    // The parsers' own messages quote the text, which contains credentials.
    let documents: Vec<Node> = serde_saphyr::from_multiple_with_options(&text, options).map_err(|error| {
        let position = error.location().map(|at| format!(" at line {}, column {}", at.line(), at.column()));
        Error(format!(
            "invalid kubeconfig{}: it is malformed, or exceeds {max_nodes} YAML nodes or {max_bytes} bytes with its aliases expanded",
            position.unwrap_or_default()
        ))
    })?;
    let mut document = documents.into_iter().next().map_or_else(|| json!({}), |node| node.0);
    add_required_fields(&mut document);
    serde_path_to_error::deserialize(document)
        .map_err(|error| Error(format!("invalid kubeconfig: the value at '{}' has the wrong type", error.path())))
}

fn decode_text(bytes: &[u8]) -> Option<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    (!is_malformed).then(|| text.into_owned())
}

/// Sets the fields that `kube` requires and kubectl does not, so that an incomplete entry affects only itself.
fn add_required_fields(document: &mut Value) {
    let Some(document) = document.as_object_mut() else { return };
    document.retain(|key, _| ["clusters", "users", "contexts", "current-context"].contains(&key.as_str()));
    for entry in document.values_mut().filter_map(Value::as_array_mut).flatten().filter_map(Value::as_object_mut) {
        entry.entry("name").or_insert(json!(""));
        if let Some(Value::Object(context)) = entry.get_mut("context") {
            context.entry("cluster").or_insert(json!(""));
        }
        for extensions in entry.values_mut().filter_map(|body| body.get_mut("extensions")?.as_array_mut()) {
            extensions.retain(|named| named["name"].is_string() && !named["extension"].is_null());
        }
    }
}

/// A YAML node without its unset fields.
///
/// The private keys of `serde_json` are rejected. A [`Value`] parses the string under such a key as JSON, outside all
/// limits, and YAML escapes can hide the key from a text search.
#[derive(Default)]
struct Node(Value);

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::default())
    }
}

impl<'de> Visitor<'de> for Node {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a YAML node")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
        let mut fields = Map::new();
        while let Some((key, Self(value))) = map.next_entry::<String, Self>()? {
            if key.starts_with("$serde_json::") {
                return Err(A::Error::custom("reserved key"));
            }
            fields.insert(key, value);
        }
        fields.retain(|_, value| !value.is_null() && *value != "");
        Ok(Self(fields.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Self, A::Error> {
        let mut items = Vec::new();
        while let Some(Self(item)) = sequence.next_element()? {
            items.extend((!item.is_null()).then_some(item));
        }
        Ok(Self(items.into()))
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self, E> {
        Ok(Self(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Self, E> {
        Ok(Self(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Self, E> {
        Ok(Self(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Self, E> {
        Ok(Self(value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Self, E> {
        Ok(Self(value.into()))
    }
}
