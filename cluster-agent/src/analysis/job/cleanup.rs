//! Deletes the Jobs that the assignments no longer need, without the hub.
//!
//! A new Lease holder lists the analysis Jobs once. After that, it sends requests only when the run or the intent changes
//! for a rollout that had a Job.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crds::{Intent, MAX_NAME_BYTES, ObjectRef, RolloutAssignment};
use kube::api::{DynamicObject, ListParams};
use parking_lot::Mutex;
use serde::Serialize;

use super::manifest::{ANALYSIS_LABEL, Owner};
use super::{Error, JobProvider, job_reference, verdict};
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{self, limits, objects};
use crate::common::logging::with_causes;
use crate::health::readiness::string_at;

/// The longest time between passes, and so the delay before a failed request is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// The shortest time between passes, because every status update of an assignment starts one.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of Jobs that a new Lease holder tracks. It exceeds the number of rollouts on any member.
const MAX_FOUND_JOBS: usize = 4_096;

/// The parts of an assignment that decide which Jobs it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AssignedRun {
    uid: String,
    run: i64,
    intent: Intent,
}

impl AssignedRun {
    pub fn of(assignment: &RolloutAssignment) -> Self {
        let spec = &assignment.spec;
        Self { uid: spec.rollout.uid.clone(), run: spec.rollout.run, intent: spec.intent }
    }

    pub fn keeps(&self, owner: &Owner, has_failed: bool) -> bool {
        self.uid == owner.uid
            && self.run <= owner.run
            && match self.intent {
                Intent::Observe | Intent::Apply => true,
                Intent::Rollback => has_failed,
                Intent::Withdraw => false,
            }
    }
}

/// Identifies the Jobs of one rollout in one namespace.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct JobScope {
    rollout: String,
    namespace: String,
}

/// Each rollout and namespace that may have Jobs, with the assignment that is known to need all of them.
#[derive(Default)]
pub(super) struct TrackedRollouts(Mutex<BTreeMap<JobScope, Option<AssignedRun>>>);

impl TrackedRollouts {
    pub fn insert(&self, assignment: &RolloutAssignment, namespace: &str) {
        let key = JobScope { rollout: assignment.spec.rollout.name.clone(), namespace: namespace.to_owned() };
        self.merge(key, Some(AssignedRun::of(assignment)));
    }

    fn merge(&self, key: JobScope, assigned: Option<AssignedRun>) {
        let mut tracked = self.0.lock();
        let agrees = tracked.get(&key).is_none_or(|known| *known == assigned);
        tracked.insert(key, assigned.filter(|_| agrees));
    }
}

#[derive(Serialize)]
struct JobSummary {
    object: ObjectRef,
    uid: String,
    owner: Owner,
    has_failed: bool,
}

impl JobProvider {
    /// Deletes obsolete Jobs whenever an assignment changes. Never returns.
    pub async fn run_cleanup(&self) {
        if !self.policy.jobs.enabled {
            return std::future::pending().await;
        }
        self.cache.wait_for_sync().await;
        let mut changes = self.cache.subscribe();
        let mut has_listed = false;
        loop {
            if !has_listed {
                match limits::hold_responses(self.track_existing_jobs()).await {
                    Ok(()) => has_listed = true,
                    Err(error) => {
                        tracing::warn!(error = with_causes(&error), "failed to find the analysis Jobs; retrying");
                    }
                }
            }
            self.clean_up_changed_rollouts().await;
            tokio::time::sleep(MIN_INTERVAL).await;
            // A change and the timeout both start the next pass.
            let _ = tokio::time::timeout(RETRY_INTERVAL, changes.changed()).await;
        }
    }

    async fn track_existing_jobs(&self) -> Result<(), cluster::Error> {
        let jobs = match self.list_jobs("", ANALYSIS_LABEL).await {
            Err(error) if error.is_forbidden() => self.list_jobs_by_namespace().await?,
            jobs => jobs?,
        };
        for job in jobs.into_iter().take(MAX_FOUND_JOBS) {
            self.tracked.merge(JobScope { rollout: job.owner.rollout, namespace: job.object.namespace }, None);
        }
        Ok(())
    }

    /// Lists the Jobs for an agent whose roles are limited to namespaces.
    async fn list_jobs_by_namespace(&self) -> Result<Vec<JobSummary>, cluster::Error> {
        let mut namespaces: BTreeSet<String> = self.policy.image_namespaces.clone();
        namespaces.extend(self.policy.manifests.namespaced.iter().map(|entry| entry.namespace.clone()));
        let mut jobs = Vec::new();
        for namespace in namespaces {
            match self.list_jobs(&namespace, ANALYSIS_LABEL).await {
                Err(error) if error.is_forbidden() => {}
                listed => jobs.extend(listed?),
            }
        }
        Ok(jobs)
    }

    async fn clean_up_changed_rollouts(&self) {
        let has_changed = |key: &JobScope, known: &mut Option<AssignedRun>| {
            known.is_none() || *known != self.assigned_run(&key.rollout)
        };
        let changed: Vec<_> = self.tracked.0.lock().extract_if(.., has_changed).collect();
        for (key, _) in changed {
            match limits::hold_responses(self.delete_obsolete_jobs(&key.rollout, &key.namespace)).await {
                Ok(None) => {}
                Ok(assigned) => self.tracked.merge(key, assigned),
                Err(error) => {
                    tracing::warn!(
                        rollout = key.rollout,
                        error = with_causes(&error),
                        "failed to delete analysis Jobs; retrying"
                    );
                    self.tracked.merge(key, None);
                }
            }
        }
    }

    /// Returns the assignment that keeps the remaining Jobs, or `None` if none remain.
    async fn delete_obsolete_jobs(&self, rollout: &str, namespace: &str) -> Result<Option<AssignedRun>, Error> {
        let jobs = self.list_jobs(namespace, &format!("{ANALYSIS_LABEL}={rollout}")).await?;
        // Read after the list, so that the assignment is no older than any of the Jobs.
        let assigned = self.assigned_run(rollout);
        let mut keeps_any = false;
        for JobSummary { object, uid, owner, has_failed } in jobs {
            if assigned.as_ref().is_some_and(|assigned| assigned.keeps(&owner, has_failed)) {
                keeps_any = true;
            } else {
                let delete = objects::delete(&self.client, &object, &self.kind, &uid);
                self.lease_watch.while_held(delete).await.ok_or(Error::LeaseNotHeld)??;
                tracing::info!(rollout, %object, "deleted analysis Job");
            }
        }
        if keeps_any { Ok(assigned) } else { Ok(None) }
    }

    fn assigned_run(&self, rollout: &str) -> Option<AssignedRun> {
        self.cache.get(rollout).as_deref().map(AssignedRun::of)
    }

    /// Lists the Jobs that an analysis created and that the policy lets the agent delete.
    async fn list_jobs(&self, namespace: &str, selector: &str) -> Result<Vec<JobSummary>, cluster::Error> {
        let summarize = |job: DynamicObject| {
            let live = serde_json::to_value(job).ok()?;
            let object = job_reference(string_at(&live, "/metadata/namespace"), string_at(&live, "/metadata/name"));
            let owner = Owner::of(&live).filter(|owner| {
                owner.rollout.len() <= MAX_NAME_BYTES && live["metadata"]["labels"][ANALYSIS_LABEL] == *owner.rollout
            })?;
            let uid = string_at(&live, "/metadata/uid").to_owned();
            let has_failed = verdict::has_failed(&live);
            self.policy.check_job(&object).is_ok().then_some(JobSummary { object, uid, owner, has_failed })
        };
        let api = cluster::api(&self.client, &self.kind.resource, namespace);
        list_mapped("list analysis Jobs", &api, ListParams::default().labels(selector), OnOversized::Skip, summarize)
            .await
    }
}
