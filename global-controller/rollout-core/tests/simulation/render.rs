//! Formats commands as one line each, omitting fields that never vary.
//!
//! "Apply m1: run 1 v2 over v1, previous v1" has the payload v2, the expected hash of v1, and the previous state v1.
//! The suffix "drift reported" means that drift is reported but not repaired.

use std::collections::BTreeMap;

use crds::{PreviousState, RolloutAssignmentSpec};
use rollout_core::{Command, MemberName};

use super::{Simulation, claims};

impl Simulation {
    pub fn render(&self, commands: &[Command]) -> Vec<String> {
        let others = commands.iter().filter(|command| !claims::is_claim_command(command));
        others.map(|command| self.replace_hashes(format_command(command))).collect()
    }

    /// Replaces known hashes in `text`, full or abbreviated, with their image tags.
    pub fn replace_hashes(&self, text: String) -> String {
        self.hash_names.iter().fold(text, |text, (hash, name)| text.replace(hash, name).replace(&hash[..7], name))
    }
}

/// Formats one line for each member and object.
fn format_claims(verb: &str, members: &[MemberName], targets: &[rollout_core::Target]) -> String {
    claims::pairs(members, targets)
        .map(|(member, target)| format!("{verb} {member}: {target}"))
        .collect::<Vec<_>>()
        .join("\n")
}

pub fn format_command(command: &Command) -> String {
    match command {
        Command::Assign { member, spec } => {
            let RolloutAssignmentSpec {
                member: spec_member, rollout, intent, expected_hash, previous, on_drift, ..
            } = &**spec;
            assert_eq!(member, spec_member, "an assignment must name the member that it is sent to");
            let over = expected_hash.as_ref().map(|hash| format!(" over {hash}")).unwrap_or_default();
            let previous =
                previous.as_ref().map(|previous| format!(", previous {}", previous_text(previous))).unwrap_or_default();
            let reported = if on_drift.is_repair() { "" } else { ", drift reported" };
            let (intent, content) = (intent.as_str(), content_text(spec));
            format!("{intent} {member}: run {} {content}{over}{previous}{reported}", rollout.run)
        }
        Command::Forget { member } => format!("Forget {member}"),
        Command::SetRetained { member, state: Some(state), .. } => {
            format!("Retain {member}: previous {}", previous_text(&state.previous))
        }
        Command::SetRetained { member, .. } => format!("Inherit {member}"),
        Command::SetRejections { rejections: Some(_), .. } => "RetainRejections".to_owned(),
        Command::SetRejections { .. } => "DeleteRejections".to_owned(),
        Command::AcceptHub => "AcceptHub".to_owned(),
        Command::DeleteUpload { member } => format!("DeleteUpload {member}"),
        Command::Claim { members, targets, .. } => format_claims("Claim", members, targets),
        Command::Release { members, targets } => format_claims("Release", members, targets),
        Command::EmitEvent { event } => format!("{:?} {}: {}", event.kind, event.reason, event.message),
        Command::ReleaseFinalizer => "ReleaseFinalizer".to_owned(),
    }
}

/// Returns the images, or the hash of the manifests.
fn content_text(spec: &RolloutAssignmentSpec) -> String {
    let objects = || spec.content_hash().unwrap_or_default();
    spec.workload.as_ref().map_or_else(objects, |workload| images_text(&workload.images))
}

fn previous_text(previous: &PreviousState) -> String {
    previous.snapshot.clone().unwrap_or_else(|| images_text(&previous.images))
}

/// Formats `shop:v1` in the container `app` as "v1". Other containers are appended, as in "v1+proxy=proxy:v7".
pub fn images_text(images: &BTreeMap<String, String>) -> String {
    let short = |(container, image): (&String, &String)| match (container.as_str(), image.strip_prefix("shop:")) {
        ("app", Some(tag)) => tag.to_owned(),
        _ => format!("{container}={image}"),
    };
    images.iter().map(short).collect::<Vec<_>>().join("+")
}
