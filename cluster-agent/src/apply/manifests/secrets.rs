//! Finds out which of a rollout's empty Secrets exist, without reading them (rule 65).

use std::collections::BTreeMap;

use serde_json::json;

use crate::apply::{Applier, SyncContext};
use crate::cluster::objects::{self, WriteMode};
use crate::cluster::secrets::{self, Creation};

impl Applier {
    /// Dry-runs the creation of each desired, dropped and retained Secret. One that exists becomes a live object that has
    /// only a name.
    pub(super) async fn find_existing_secrets(&self, ctx: &mut SyncContext<'_>) {
        let mut manifests = BTreeMap::new();
        for object in ctx.desired.to_prune.iter().chain(&ctx.stored.state.retained).filter(|object| object.is_secret())
        {
            if self.find_allowed_kind(object).await.is_ok() {
                manifests.insert(object, objects::manifest(object, &json!({})));
            }
        }
        for target in ctx.desired.objects.iter().filter(|target| target.object.is_secret()) {
            manifests.insert(&target.object, target.manifest.unpack());
        }
        for (object, manifest) in manifests {
            let body = objects::body(manifest, &ctx.assignment.spec.rollout.name, None);
            let exists = match secrets::create(&self.client, &body, &ctx.manager, WriteMode::DryRun).await {
                Ok(creation) => creation == Creation::AlreadyExists,
                Err(error) if error.is_not_found() => false,
                // Admission runs first, so a full quota or a failing webhook hides an existing Secret. The last known
                // state applies. For a Secret that was never seen, the dry run of the change reports the error.
                Err(_) => ctx.stored.state.entry(object).is_some_and(|entry| entry.uid.is_some()),
            };
            if exists {
                ctx.live_objects.insert_name(object);
            }
        }
    }
}
