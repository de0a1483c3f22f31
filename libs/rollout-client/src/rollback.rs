//! Selects the revision that a rollback rejects (rule 57).

use anyhow::{Context as _, Result, bail, ensure};
use crds::{ActionKind, ClusterScopeRollout, ClusterScopeRolloutStatus, Revision};
use kube::ResourceExt as _;

use crate::revision::{format_revision, resolve, spec_revision};
use crate::run;

/// Returns the revision that `text` names, or else that of the spec. `uninstall` confirms the rollback of a
/// first installation.
pub(crate) fn select_revision(
    rollout: &ClusterScopeRollout,
    status: &ClusterScopeRolloutStatus,
    text: Option<&str>,
    uninstall: bool,
) -> Result<Revision> {
    let revision = match text {
        Some(text) => {
            let is_not_queued = |revision: &Revision| status.queued_revision.as_ref() != Some(revision);
            resolve(rollout, text)?.filter(is_not_queued).with_context(|| {
                format!(
                    "revision {text} is neither in progress nor accepted. A superseded revision may need its full hash. {}",
                    format_choices(rollout, status)
                )
            })?
        }
        None => default_revision(rollout, status)?,
    };
    ensure!(
        uninstall || !is_first_installation(rollout, &revision),
        "revision {} is the first installation, so its rollback deletes the objects that it created on all clusters. To confirm, run: {}",
        format_revision(status, &revision),
        format_command(rollout, &revision)
    );
    Ok(revision)
}

/// Returns the revision of the spec, unless the user may mean another one.
fn default_revision(rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus) -> Result<Revision> {
    if status.runs.len() > 1 {
        bail!("several revisions are in progress, so nothing was rolled back. {}", format_choices(rollout, status));
    }
    if let Some(desired) = spec_revision(rollout) {
        let is_repeated = status.quarantined_revisions.contains(&desired) && status.runs.is_empty();
        if is_repeated || status.revision.as_ref() == Some(&desired) {
            return Ok(desired);
        }
    }
    let state = if status.queued_revision.is_some() { "is queued" } else { "has not started" };
    bail!("the revision in the spec {state}, so nothing was rolled back. {}", format_choices(rollout, status))
}

/// Lists the commands that can take a revision back, one per line.
fn format_choices(rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus) -> String {
    let name = rollout.name_any();
    let accepted = status.rollback.as_ref().map(|rollback| &rollback.revision);
    let in_progress = status.runs.iter().filter(|run| Some(&run.revision) != accepted);
    let mut lines = vec![run::format_choices(&name, ActionKind::Rollback, in_progress)];
    if let Some(revision) = accepted {
        lines.push(format!("{}, accepted: {}", format_revision(status, revision), format_command(rollout, revision)));
    }
    lines.push(format!("Restore an earlier spec: {}", crds::command!("kubectl clusterrollout undo {name}", name)));
    lines.join("\n  ")
}

/// Returns whether a revision of manifests has succeeded without a predecessor. The spec shows the kind of payload,
/// because a rollout cannot switch between a workload and manifests.
pub fn is_first_installation(rollout: &ClusterScopeRollout, revision: &Revision) -> bool {
    let accepted = rollout.status.as_ref().and_then(|status| status.rollback.as_ref());
    rollout.spec.workload.is_none()
        && accepted.is_some_and(|accepted| accepted.revision == *revision && accepted.previous_revision.is_none())
}

/// Returns the command that rejects a revision.
pub fn format_command(rollout: &ClusterScopeRollout, revision: &Revision) -> String {
    let name = rollout.name_any();
    let uninstall = if is_first_installation(rollout, revision) { " --uninstall" } else { "" };
    let command = crds::command!(
        "kubectl clusterrollout rollback {name} --revision {revision} --reason REASON",
        name,
        revision = revision.short()
    );
    format!("{command}{uninstall}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn rollout(status: &Value) -> ClusterScopeRollout {
        let manifest = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
        let spec = json!({"manifests": [manifest], "rolloutStrategy": {}});
        serde_json::from_value(json!({"metadata": {"name": "r"}, "spec": spec, "status": status})).unwrap()
    }

    fn desired() -> Revision {
        spec_revision(&rollout(&json!({}))).unwrap()
    }

    fn run_of(revision: &str) -> Value {
        json!({"run": 1, "revision": revision, "waitingOn": {"reason": "Soak", "message": ""}})
    }

    fn select(status: &Value, prefix: Option<&str>, uninstall: bool) -> Result<Revision> {
        let rollout = rollout(status);
        select_revision(&rollout, rollout.status.as_ref().unwrap(), prefix, uninstall)
    }

    #[test]
    fn rule_57_superseded_revision_needs_its_full_hash() {
        let status = json!({"revision": desired()});
        let superseded = "ab".repeat(16);
        assert_eq!(select(&status, Some(&superseded), false).unwrap().as_str(), superseded);
        assert!(select(&status, Some(&superseded[..7]), false).is_err());
    }

    #[test]
    fn rule_57_rollback_means_the_revision_of_the_spec_even_when_repeated() {
        for status in [
            json!({"revision": desired(), "rollback": {"revision": "aaaaaaaa"}}),
            json!({"revision": desired(), "rollback": {"revision": desired(), "previousRevision": "aaaaaaaa"}}),
            json!({"revision": "aaaaaaaa", "finishedAt": "2026-01-01T00:00:00Z", "quarantinedRevisions": [desired()]}),
        ] {
            assert_eq!(select(&status, None, false).unwrap(), desired(), "{status}");
        }
    }

    #[test]
    fn rule_57_queued_revision_requires_a_choice() {
        let status = json!({
            "revision": "bbbbbbbb", "queuedRevision": desired(), "quarantinedRevisions": ["cccccccc"],
            "runs": [run_of("bbbbbbbb")],
            "acceptedRevision": "aaaaaaaa", "rollback": {"revision": "aaaaaaaa", "previousRevision": "dddddddd"},
        });
        let error = select(&status, None, false).unwrap_err().to_string();
        for command in ["rollback r --revision bbbbbbb ", "rollback r --revision aaaaaaa ", "undo r"] {
            assert!(error.contains(command), "{error}");
        }
        for prefix in ["aaaaaaa", "bbbbbbb", "ccccccc", "ddddddd"] {
            assert_eq!(select(&status, Some(prefix), false).unwrap().short(), prefix);
        }
        for prefix in ["", desired().short()] {
            assert!(select(&status, Some(prefix), false).is_err(), "{prefix}");
        }
    }

    #[test]
    fn rule_57_first_installation_needs_confirmation_after_success() {
        let status = json!({"revision": desired(), "rollback": {"revision": desired()}});
        assert!(select(&status, None, false).unwrap_err().to_string().contains("--uninstall"));
        assert_eq!(select(&status, None, true).unwrap(), desired());
    }

    #[test]
    fn rule_79_several_runs_require_a_choice() {
        let status = json!({"revision": desired(), "runs": [run_of("bbbbbbbb"), run_of(desired().as_str())]});
        let error = select(&status, None, false).unwrap_err().to_string();
        for revision in ["bbbbbbb", desired().short()] {
            assert!(error.contains(&format!("rollback r --revision {revision} ")), "{error}");
        }
    }
}
