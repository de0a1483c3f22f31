//! Visibility: the rollouts that hub RBAC lets a user see, and the routes that filter by it.
//!
//! The controller also has the earlier payloads of a rollout and the logs of its failed pods. Permission to `get` all
//! rollouts therefore shows nothing here, and an earlier revision needs permission in its own scopes (rule 44).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Result;
use axum::http::StatusCode;
use crds::{NAMESPACES_RESOURCE, Revision, Scopes};
use rollout_client::HubClient;

use crate::cache::{SharedHub, SharedMirror};

/// Routes under `/api/v1/` that filter their response by visibility. All others require access to every rollout.
const FILTERED_ROUTES: [&str; 8] = ["rollouts", "images", "clusters", "matrix", "runs", "report", "actions", "plan"];
/// Each of these verbs on a scope shows its rollouts. `get` grants nothing else.
const SCOPE_VERBS: [&str; 7] = ["get", "deploy", "approve", "abort", "expedite", "retry", "resume"];

/// Says what a user needs to see a rollout.
pub(crate) const REQUIREMENT: &str = "requires the get verb on clusterscoperollouts, and a verb such as get or deploy \
    on each of the rollout's namespaces (resource namespaces.rollout.example.com)";

/// What hub RBAC lets a user see. Unlike a [`Visibility`], it does not depend on which rollouts exist.
#[derive(Clone, Debug)]
pub(crate) enum Grants {
    All,
    Limited(TeamGrants),
}

/// The grants of a user who may not see everything.
#[derive(Clone, Debug)]
pub(crate) struct TeamGrants {
    /// The rollouts that a role names.
    names: BTreeSet<String>,
    /// Whether the user may get every rollout, and so sees those that change nothing outside `scopes`.
    may_get_all: bool,
    scopes: Scopes,
}

impl Grants {
    /// Reads the user's grants from the hub. Returns `None` if there are none.
    pub async fn of_user(hub_client: &HubClient) -> Result<Option<Self>> {
        let may_get_all = hub_client.can("list", None).await? || hub_client.can("get", None).await?;
        // Only RBAC can list a user's rules, and another authorizer may have admitted an administrator.
        if may_get_all && hub_client.can_in_scope("get", NAMESPACES_RESOURCE, "*").await? {
            return Ok(Some(Self::All));
        }
        let names = hub_client.gettable_rollout_names().await?;
        if !may_get_all && names.is_empty() {
            return Ok(None);
        }
        let scopes = hub_client.granted_scopes(&SCOPE_VERBS).await?;
        if may_get_all && scopes.namespaces.contains("*") {
            return Ok(Some(Self::All));
        }
        let has_grants = !names.is_empty() || !scopes.is_empty();
        Ok(has_grants.then_some(Self::Limited(TeamGrants { names, may_get_all, scopes })))
    }

    /// Returns the rollouts that these grants show now.
    pub fn resolve(&self, hub: &SharedHub) -> Visibility {
        let Self::Limited(TeamGrants { names, may_get_all, scopes }) = self else { return Visibility::All };
        let hub = hub.read();
        let uid_of = |name: &str| hub.rollout(name)?.metadata.uid.clone();
        let mut rollouts: BTreeMap<_, _> = names.iter().map(|name| (name.clone(), uid_of(name))).collect();
        if *may_get_all {
            let own = hub.rollouts().filter(|(_, rollout)| is_within(&rollout.scopes(), &[scopes]));
            rollouts.extend(own.map(|(name, rollout)| (name.clone(), rollout.metadata.uid.clone())));
        }
        Visibility::Only(Arc::new(rollouts))
    }

    /// Returns true if the user may read the payload, runs and changes of a revision. Its rollout may have been deleted.
    pub fn may_read(&self, hub: &SharedHub, mirror: &SharedMirror, revision: &RevisionRef<'_>) -> bool {
        let Self::Limited(team) = self else { return true };
        let RevisionRef { rollout, uid, revision, recorded_scopes } = *revision;
        let is_named = team.names.contains(rollout);
        if !team.may_get_all && !is_named {
            return false;
        }
        let current = hub.read().rollout_by_uid(uid).cloned();
        // A role that names a rollout shows its spec anyway.
        let of_spec = current.as_ref().filter(|_| is_named).map(|current| current.spec_scopes());
        let granted = [&team.scopes, of_spec.unwrap_or(&team.scopes)];
        if let Some(scopes) = recorded_scopes.filter(|scopes| !scopes.is_empty()) {
            return is_within(scopes, &granted);
        }
        let mirror = mirror.read();
        let Some(stored) = mirror.rollout(uid) else { return false };
        // Emptied manifests belong to the owners of the last objects.
        if stored.state.history.payloads.get(revision).is_some_and(crds::Payload::is_empty) {
            return current.as_ref().is_some_and(|current| is_within(&current.scopes(), &granted));
        }
        is_within(&stored.state.scopes_of(revision), &granted)
    }

    /// Like [`Self::may_read`], but returns the response for a user who may not.
    pub fn require_revision(
        &self,
        hub: &SharedHub,
        mirror: &SharedMirror,
        revision: &RevisionRef<'_>,
    ) -> Result<(), (StatusCode, String)> {
        if self.may_read(hub, mirror, revision) {
            return Ok(());
        }
        let message = format!(
            "you cannot read revision {} of rollout {}, or it does not exist: requires a verb such as get or deploy on each \
             namespace of that revision. Ask a user who has it",
            revision.revision.short(),
            revision.rollout
        );
        Err((StatusCode::FORBIDDEN, message))
    }
}

/// A revision of one rollout.
#[derive(Clone, Copy)]
pub(crate) struct RevisionRef<'a> {
    pub rollout: &'a str,
    pub uid: &'a str,
    pub revision: &'a Revision,
    /// The scopes that a record of the revision has. They outlast its payload.
    pub recorded_scopes: Option<&'a Scopes>,
}

impl<'a> RevisionRef<'a> {
    pub fn new(rollout: &'a str, uid: &'a str, revision: &'a Revision) -> Self {
        Self { rollout, uid, revision, recorded_scopes: None }
    }
}

impl<'a> From<&'a crds::RunRecord> for RevisionRef<'a> {
    fn from(record: &'a crds::RunRecord) -> Self {
        Self { recorded_scopes: Some(&record.scopes), ..Self::new(&record.rollout, &record.uid, &record.run.revision) }
    }
}

impl<'a> From<&'a crds::ClusterChange> for RevisionRef<'a> {
    fn from(change: &'a crds::ClusterChange) -> Self {
        Self { recorded_scopes: Some(&change.scopes), ..Self::new(&change.rollout, &change.uid, &change.revision) }
    }
}

/// Returns true if a rollout has scopes, and each of them is in one of the `granted`.
fn is_within(changed: &Scopes, granted: &[&Scopes]) -> bool {
    let has = |names: &BTreeSet<String>, name: &str| names.contains("*") || names.contains(name);
    !changed.is_empty()
        && changed.namespaces.iter().all(|name| granted.iter().any(|scopes| has(&scopes.namespaces, name)))
        && changed.kinds.iter().all(|kind| granted.iter().any(|scopes| has(&scopes.kinds, kind)))
}

/// The set of rollouts that a user may see.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Visibility {
    All,
    /// Only the named rollouts, and only the members that they include. A name has a UID while its rollout exists.
    Only(Arc<BTreeMap<String, Option<String>>>),
}

impl Visibility {
    /// Returns true if the user may see the rollout that has this name now.
    pub fn includes(&self, rollout: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(rollouts) => rollouts.contains_key(rollout),
        }
    }

    /// Returns true if the user may see the current state of this rollout. A deleted one of that name may be another team's.
    pub fn includes_uid(&self, rollout: &str, uid: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(rollouts) => rollouts.get(rollout).is_some_and(|own| own.as_deref() == Some(uid)),
        }
    }

    /// Returns true if the response for `path` cannot reveal anything outside this visibility.
    pub fn allows_path(&self, path: &str) -> bool {
        let mut parts = path.strip_prefix("/api/v1/").unwrap_or_default().split('/');
        match (parts.next(), parts.next()) {
            _ if *self == Self::All => true,
            (Some("rollouts"), Some(name)) => self.includes(name),
            // These routes check the namespaces of each request themselves.
            (Some("replay"), Some("source" | "query")) => true,
            (route, _) => route.is_some_and(|route| FILTERED_ROUTES.contains(&route)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfiltered_routes_require_full_visibility() {
        let visibility = Visibility::Only(Arc::new([("mine".to_owned(), None)].into()));
        for path in ["rollouts", "rollouts/mine/history", "rollouts/mine/payloads/7a", "runs/u/1", "matrix", "images"] {
            assert!(visibility.allows_path(&format!("/api/v1/{path}")), "{path}");
        }
        for path in ["rollouts/theirs/history", "rollouts/%6dine/history", "decisions", "sources", "new"] {
            let path = format!("/api/v1/{path}");
            assert!(!visibility.allows_path(&path) && Visibility::All.allows_path(&path), "{path}");
        }
    }

    #[test]
    fn rollout_is_visible_only_if_all_of_its_scopes_are_granted() {
        let scopes = |yaml: &str| crds::yaml::from_str::<Scopes>(yaml).unwrap();
        for (changed, granted, expected) in [
            ("namespaces: [shop]", "namespaces: [pay, shop]", true),
            ("namespaces: [pay, shop]", "namespaces: [shop]", false),
            ("{namespaces: [shop], kinds: [namespace]}", "namespaces: [shop]", false),
            ("{namespaces: [shop], kinds: [namespace]}", "{namespaces: [shop], kinds: ['*']}", true),
            ("{}", "namespaces: [shop]", false),
        ] {
            assert_eq!(is_within(&scopes(changed), &[&scopes(granted)]), expected, "{changed} in {granted}");
        }
    }
}
