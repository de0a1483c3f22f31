//! Objects of which a rollout names fields, and that Argo CD or Flux brings back to what Git says. Does I/O, to read
//! whether they let go.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize as _;
use serde_json::Value;

use super::super::Reconciler;
use super::super::git::{FieldsToSet, GitOwner, is_at_stake};
use super::Look;
use super::fields::owner_of;
use super::path::{FieldPath, Step};
use super::wanted::WantedObject;

impl Reconciler {
    /// The reason, for people, why nothing is set, as with images of a workload.
    pub(super) async fn objects_kept_by_git(&self, look: &Look<'_>) -> Option<String> {
        let is_open =
            |target: &&WantedObject| target.is_part && is_at_stake(look.assignment) && !look.seen().is_there(target);
        for target in look.wanted.objects.iter().filter(is_open) {
            if let Some(message) = self.part_kept_by_git(look, target).await {
                return Some(message);
            }
        }
        None
    }

    async fn part_kept_by_git(&self, look: &Look<'_>, target: &WantedObject) -> Option<String> {
        let (live, (set, _)) = (look.lives.value(&target.object)?, target.fields.as_ref()?);
        let owner = GitOwner::of(&ObjectMeta::deserialize(live.get("metadata")?).ok()?)?;
        let fields = set.paths();
        let paths: Vec<String> = fields.iter().filter_map(|path| pointer(path, live)).collect();
        let object = (target.object.group(), target.object.kind.as_str(), target.object.name.as_str());
        let claimed = FieldsToSet { object, paths: &paths, manager: &look.manager };
        let set_back = |path: &FieldPath| owner_of(live, path, &look.manager).is_some_and(|who| owner.is_manager(who));
        let was_set = look.assignment.applied_hash() == Some(&look.wanted.hash);
        owner.keeps(&self.client, look.assignment, claimed, was_set && fields.iter().any(set_back)).await
    }
}

/// The JSON pointer to a field of this object; none where a list has no such element.
fn pointer(path: &FieldPath, object: &Value) -> Option<String> {
    let (mut text, mut value) = (String::new(), Some(object));
    for step in &path.0 {
        let part = match step {
            Step::Field(name) => {
                value = value.and_then(|value| value.get(name));
                name.replace('~', "~0").replace('/', "~1")
            }
            Step::Key(_) | Step::Item(_) => {
                let elements = value?.as_array()?;
                let index = elements.iter().position(|element| step.is_to(element))?;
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
    fn a_field_has_the_pointer_that_argo_cd_and_flux_know_it_by() {
        let object = json!({"spec": {"containers": [{"name": "proxy"}, {"name": "app", "image": "v1"}]}});
        let path = |steps: &[&str]| FieldPath(steps.iter().map(|step| Step::parse(step).unwrap()).collect());
        let image = path(&["f:spec", "f:containers", r#"k:{"name":"app"}"#, "f:image"]);
        assert_eq!(pointer(&image, &object).as_deref(), Some("/spec/containers/1/image"));
        let label = path(&["f:metadata", "f:labels", "f:example.com/team"]);
        assert_eq!(pointer(&label, &object).as_deref(), Some("/metadata/labels/example.com~1team"));
        let missing = path(&["f:spec", "f:containers", r#"k:{"name":"web"}"#]);
        assert_eq!(pointer(&missing, &object), None);
    }
}
