//! Finds out which of a rollout's empty Secrets exist, without reading them (rule 65).

use serde_json::json;

use crate::apply::{Applier, SyncContext};
use crate::cluster::objects;
use crate::cluster::secrets::{self, Creation};
use crate::health::live_objects::LiveObject;
use crate::health::readiness::Readiness;

impl Applier {
    /// Dry-runs the creation of each desired Secret. One that exists becomes a live object that has only a name.
    pub(super) async fn find_existing_secrets(&self, ctx: &mut SyncContext<'_>) {
        for target in &ctx.desired.objects {
            let object = &target.object;
            if !object.is_secret() {
                continue;
            }
            let body = objects::body(target.manifest.unpack(), &ctx.assignment.spec.rollout.name, None);
            let exists = match secrets::create(&self.client, &body, &ctx.manager, true).await {
                Ok(creation) => creation == Creation::AlreadyExists,
                Err(error) if error.is_not_found() => false,
                // Admission runs first, so a full quota or a failing webhook hides an existing Secret. The last known
                // state applies. For a Secret that was never seen, the dry run of the change reports the error.
                Err(_) => ctx.stored.state.entry(object).is_some_and(|entry| entry.uid.is_some()),
            };
            let value = objects::manifest(object, &json!({}));
            let live = LiveObject::new(value, Readiness::Unchecked);
            ctx.live_objects.insert(object, exists.then_some(live));
        }
    }
}
