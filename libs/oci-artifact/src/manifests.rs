//! Parses the objects in a YAML or JSON file.

use crds::Manifest;
use serde::{Deserialize, Deserializer, de};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::Error;
use crate::yaml::{Stream, parse_value, split_documents};

/// Each level of lists within lists scans its items again.
const MAX_LIST_DEPTH: usize = 4;

/// Parses a stream of YAML or JSON documents as kubectl does, one at a time. Expands lists, and skips empty documents.
/// Ends after the first error.
pub fn parse_manifests(text: &str) -> impl Iterator<Item = Result<Manifest, Error>> {
    let manifests = parse_documents(text).map(|document| document?.into_manifest());
    let mut has_failed = false;
    manifests.map_while(move |result| {
        if has_failed {
            return None;
        }
        has_failed = result.is_err();
        Some(result)
    })
}

/// A document or list item, which need not be a Kubernetes object.
pub(crate) struct Document {
    line: usize,
    pub value: Value,
}

impl Document {
    /// Returns true if the document is meant to be a Kubernetes object, even if it is not a valid one.
    pub(crate) fn resembles_manifest(&self) -> bool {
        ["/apiVersion", "/kind", "/metadata/name", "/0/apiVersion"]
            .iter()
            .any(|path| self.value.pointer(path).is_some())
    }

    pub(crate) fn into_manifest(self) -> Result<Manifest, Error> {
        let missing = ["apiVersion", "kind"].into_iter().find(|key| self.value[key].as_str().is_none_or(str::is_empty));
        let problem = match missing {
            Some(key) => format!("the document is not a Kubernetes object: {key} is not set"),
            None if self.value["kind"] == "List" => "the items of a List must be Kubernetes objects".to_owned(),
            None => return Ok(Manifest(self.value)),
        };
        Err(Error::Invalid(problem).on_line(self.line))
    }
}

/// Parses all non-empty documents. The caller must stop at the first error.
pub(crate) fn parse_documents(text: &str) -> impl Iterator<Item = Result<Document, Error>> {
    split_documents(text).flat_map(|document| -> Stream<'_, Document> {
        match document {
            Ok((line, json)) => Box::new(
                expand(&json, 0)
                    .map(move |value| Ok(Document { line, value: value.map_err(|error| error.on_line(line))? })),
            ),
            Err(error) => Box::new(std::iter::once(Err(error))),
        }
    })
}

/// A list whose items are not parsed yet, because together they may exceed the memory limit of an object.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct List {
    api_version: String,
    kind: String,
    /// Required, because the kind of an ordinary object may end in `List`, too. Charts render an empty list as null.
    #[serde(deserialize_with = "Option::deserialize")]
    items: Option<Vec<Item>>,
}

struct Item(Box<RawValue>);

impl<'de> Deserialize<'de> for Item {
    /// Refuses items that are too short for an object, so that a list takes little more memory than its text.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        let is_plausible = json.get().len() > r#"{"metadata":{"name":""}}"#.len();
        is_plausible.then_some(Self(json)).ok_or_else(|| de::Error::custom("not an object"))
    }
}

fn expand(json: &str, depth: usize) -> Stream<'static, Value> {
    let list =
        serde_json::from_str::<List>(json).ok().filter(|list| list.kind.ends_with("List") && depth < MAX_LIST_DEPTH);
    let Some(List { api_version, kind, items }) = list else {
        return Box::new((json != "null").then(|| parse_value(json)).into_iter());
    };
    let values = items.into_iter().flatten().flat_map(move |item| expand(item.0.get(), depth + 1));
    Box::new(values.map(move |value| {
        let mut value = value?;
        // An API server omits the type from the items of, for example, a `ConfigMapList`.
        if value.is_object() && value["kind"].is_null() && value["apiVersion"].is_null() {
            value["apiVersion"] = api_version.as_str().into();
            value["kind"] = kind.strip_suffix("List").into();
        }
        Ok(value)
    }))
}

#[cfg(test)]
#[path = "manifests_test.rs"]
mod tests;
