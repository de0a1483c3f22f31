//! Checks whether Argo CD or Flux would revert the fields that a rollout patches. Reads their objects from the API
//! server.

use field_ownership::owner_of;
use field_ownership::path::{FieldPath, PathStep};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize as _;
use serde_json::Value;

use crate::apply::desired::DesiredObject;
use crate::apply::{Applier, SyncContext};
use crate::cluster::gitops::{FieldsToSet, GitOpsOwner, needs_gitops_check};

impl Applier {
    /// Returns a message for the user if Argo CD or Flux would revert a patched field.
    pub(in crate::apply) async fn find_gitops_conflict(&self, ctx: &SyncContext<'_>) -> Option<String> {
        let needs_check = |target: &&DesiredObject| {
            target.is_field_patch && needs_gitops_check(ctx.assignment) && !ctx.diff().is_object_in_sync(target)
        };
        for target in ctx.desired.objects.iter().filter(needs_check) {
            if let Some(message) = self.find_patch_gitops_conflict(ctx, target).await {
                return Some(message);
            }
        }
        None
    }

    async fn find_patch_gitops_conflict(&self, ctx: &SyncContext<'_>, target: &DesiredObject) -> Option<String> {
        let live = &ctx.live_objects.value(&target.object)?;
        let (set, _) = target.unpack_fields()?;
        let owner = GitOpsOwner::from_metadata(&ObjectMeta::deserialize(live.get("metadata")?).ok()?)?;
        let fields = set.paths();
        let paths = to_pointers(&fields, live);
        let object = (target.object.group(), target.object.kind.as_str(), target.object.name.as_str());
        let to_set = FieldsToSet { object, paths: &paths, manager: &ctx.manager };
        let is_reverted =
            |path: &FieldPath| owner_of(live, path, &ctx.manager).is_some_and(|manager| owner.is_manager(manager));
        let was_applied = ctx.assignment.applied_hash() == Some(&ctx.desired.hash);
        owner.find_conflict(&self.client, ctx.assignment, to_set, was_applied && fields.iter().any(is_reverted)).await
    }
}

/// Returns the fields that a patch sets, as JSON pointers into `live`.
pub(crate) fn list_pointers(target: &DesiredObject, live: &Value) -> Vec<String> {
    let fields = target.unpack_fields().map(|(set, _)| set.paths()).unwrap_or_default();
    to_pointers(&fields, live)
}

fn to_pointers(fields: &[FieldPath], live: &Value) -> Vec<String> {
    fields.iter().filter_map(|path| json_pointer(path, live)).collect()
}

/// Converts a field path to a JSON pointer into `object`. Returns `None` if a list element on the path is missing.
fn json_pointer(path: &FieldPath, object: &Value) -> Option<String> {
    let mut text = String::new();
    let mut value = Some(object);
    for step in &path.0 {
        let part = match step {
            PathStep::Field(name) => {
                value = value.and_then(|value| value.get(name));
                name.replace('~', "~0").replace('/', "~1")
            }
            PathStep::Key(_) | PathStep::Item(_) => {
                let elements = value?.as_array()?;
                let index = elements.iter().position(|element| step.selects(element))?;
                value = elements.get(index);
                index.to_string()
            }
        };
        text = format!("{text}/{part}");
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn field_path_converts_to_json_pointer() {
        let object = json!({"spec": {"containers": [{"name": "proxy"}, {"name": "app", "image": "v1"}]}});
        let path = |steps: &[&str]| FieldPath(steps.iter().map(|step| PathStep::parse(step).unwrap()).collect());
        let image = path(&["f:spec", "f:containers", r#"k:{"name":"app"}"#, "f:image"]);
        assert_eq!(json_pointer(&image, &object).as_deref(), Some("/spec/containers/1/image"));
        let label = path(&["f:metadata", "f:labels", "f:example.com/team"]);
        assert_eq!(json_pointer(&label, &object).as_deref(), Some("/metadata/labels/example.com~1team"));
        let missing = path(&["f:spec", "f:containers", r#"k:{"name":"web"}"#]);
        assert_eq!(json_pointer(&missing, &object), None);
    }
}
