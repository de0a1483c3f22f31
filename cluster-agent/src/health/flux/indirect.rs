//! Finds the objects that pass a Flux source on in an artifact of their own, whose consumers the agent does not follow.

use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::{SOURCE_GROUP, references_source};
use crate::cluster::json_object::JsonObject as _;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{Error, resource};
use crate::health::readiness::{items_at, string_at};

/// Returns an `ArtifactGenerator` or a `GitRepository` that includes the source, with the field that says so.
pub(crate) async fn find_indirect_use(client: &Client, source: &Value) -> Result<Option<String>, Error> {
    let generators = resource("source.extensions.fluxcd.io", "v1beta1", "ArtifactGenerator", "artifactgenerators");
    let generates = |item: DynamicObject| {
        let namespace = item.namespace()?;
        let is_source = |reference| {
            references_source(&json!({"metadata": {"namespace": namespace}, "ref": reference}), "/ref", source)
        };
        let uses_source = items_at(&item.data, "/spec/sources").any(is_source);
        uses_source.then(|| format!("spec.sources of ArtifactGenerator {namespace}/{}", item.name_any()))
    };
    let generator = find_first(&Api::all_with(client.clone(), &generators), generates).await?;
    if generator.is_some() || source.kind() != "GitRepository" {
        return Ok(generator);
    }
    let namespace = string_at(source, "/metadata/namespace");
    let repositories = resource(SOURCE_GROUP, "v1", "GitRepository", "gitrepositories");
    let includes = |item: DynamicObject| {
        let uses_source = items_at(&item.data, "/spec/include")
            .any(|entry| entry["repository"]["name"] == source["metadata"]["name"]);
        uses_source.then(|| format!("spec.include of GitRepository {namespace}/{}", item.name_any()))
    };
    find_first(&Api::namespaced_with(client.clone(), namespace, &repositories), includes).await
}

async fn find_first(
    api: &Api<DynamicObject>,
    describe: impl Fn(DynamicObject) -> Option<String>,
) -> Result<Option<String>, Error> {
    match list_mapped("list the users of a Flux source", api, ListParams::default(), OnOversized::Skip, describe).await
    {
        // That controller is not installed.
        Err(error) if error.is_not_found() => Ok(None),
        found => Ok(found?.into_iter().next()),
    }
}
