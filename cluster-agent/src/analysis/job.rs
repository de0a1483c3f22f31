//! The provider of analysis Jobs (rule 68).
//!
//! The Job is the only state. Its name follows from the check, so a repeated start finds the Job of the first one.

mod cleanup;
mod manifest;
mod sidecar;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use analysis_provider::Provider;
use crds::{Check, Diagnosis, Intent, JobCheck, ObjectRef, QueryResult, Verdict};
use kube::Client;
use serde_json::Value;

use self::cleanup::TrackedRollouts;
use self::manifest::{FIELD_MANAGER, Owner};
use self::verdict::{FailedContainer, JobPod, JobState};
use crate::apply::Applier;
use crate::apply::policy::Policy;
use crate::cluster::assignment_cache::AssignmentCache;
use crate::cluster::discovery::Kind;
use crate::cluster::lease::LeaseWatch;
use crate::cluster::objects::WriteMode;
use crate::cluster::scale::ReplicasPath;
use crate::cluster::{self, objects, pods};
use crate::common::clock::now;
use crate::common::logging::with_causes;
use crate::health::causes::{CauseFinder, PodFinding, PodOwner};
use crate::health::evidence::FailedPod;
use crate::health::readiness::string_at;

/// One call for a Job.
pub(super) struct JobQuery<'a> {
    pub check: &'a Check,
    pub job: &'a JobCheck,
    pub timeout: Duration,
}

impl JobQuery<'_> {
    fn object(&self) -> ObjectRef {
        job_reference(&self.job.metadata.namespace, &manifest::job_name(self.check))
    }

    fn owns(&self, live: &Value) -> bool {
        Owner::of(live).is_some_and(|owner| owner.rollout == self.check.rollout && owner.id == self.check.id)
    }
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{0}")]
    Refused(String),
    #[error("the cluster is not assigned the revision of this run")]
    NotAssigned,
    #[error("the agent lost its Lease")]
    LeaseNotHeld,
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
}

/// Runs the analysis Jobs of one member.
pub(super) struct JobProvider {
    client: Client,
    kind: Kind,
    policy: Policy,
    lease_watch: LeaseWatch,
    cache: Arc<AssignmentCache>,
    cause_finder: CauseFinder,
    tracked: TrackedRollouts,
}

impl Provider<JobQuery<'_>> for JobProvider {
    async fn start(&self, query: &JobQuery<'_>) -> QueryResult {
        self.run(query, Box::pin(self.start_job(query))).await
    }

    async fn poll(&self, query: &JobQuery<'_>) -> QueryResult {
        self.run(query, Box::pin(self.poll_job(query))).await
    }

    async fn cancel(&self, query: &JobQuery<'_>) -> QueryResult {
        self.run(query, Box::pin(self.cancel_job(query))).await
    }

    async fn dry_run(&self, query: &JobQuery<'_>) -> QueryResult {
        self.run(query, Box::pin(self.dry_run_job(query))).await
    }
}

impl JobProvider {
    pub fn new(applier: &Applier) -> Self {
        let resource = cluster::resource("batch", "v1", "Job", "jobs");
        Self {
            client: applier.client.clone(),
            kind: Kind { resource, is_namespaced: true, has_status: true, replicas: ReplicasPath::default() },
            policy: applier.policy.clone(),
            lease_watch: applier.lease_watch.clone(),
            cache: Arc::clone(&applier.cache),
            cause_finder: applier.inspector.cause_finder.clone(),
            tracked: TrackedRollouts::default(),
        }
    }

    /// Runs an operation if the policy allows Jobs in its namespace, and while this process holds the Lease.
    async fn run(
        &self,
        query: &JobQuery<'_>,
        operation: impl Future<Output = Result<QueryResult, Error>>,
    ) -> QueryResult {
        if let Err(denied) = self.policy.check_job(&query.object()) {
            return QueryResult::Failed(denied.to_string());
        }
        let Ok(result) = tokio::time::timeout(query.timeout, self.lease_watch.while_held(operation)).await else {
            let seconds = query.timeout.as_secs();
            return QueryResult::Unavailable(format!("the cluster's API server did not respond within {seconds}s"));
        };
        result.unwrap_or(Err(Error::LeaseNotHeld)).unwrap_or_else(|error| match error {
            Error::Refused(reason) => QueryResult::Failed(reason),
            Error::Cluster(error) if error.invalid_object().is_some() => QueryResult::Failed(error.to_string()),
            Error::Cluster(error) if error.is_forbidden() => QueryResult::Failed(format!(
                "{error}; check the namespace's quotas and policies, and the member chart's analysis.jobs"
            )),
            error => QueryResult::Unavailable(with_causes(&error)),
        })
    }

    async fn dry_run_job(&self, query: &JobQuery<'_>) -> Result<QueryResult, Error> {
        let body = manifest::build(query.check, query.job, "", &self.policy).map_err(Error::Refused)?;
        match objects::create_strict(&self.client, &query.object(), &self.kind, &body, FIELD_MANAGER, WriteMode::DryRun)
            .await
        {
            // The revision may create the namespace. The ServiceAccount is needed only for the pods.
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(QueryResult::DONE),
        }
    }

    async fn start_job(&self, query: &JobQuery<'_>) -> Result<QueryResult, Error> {
        let check = query.check;
        let object = query.object();
        let existing = objects::read(&self.client, &object, &self.kind).await?;
        if existing.as_ref().is_some_and(|live| !query.owns(live)) {
            return Err(Error::Refused(format!("{object} exists and was not created by this analysis; delete it")));
        }
        // A delayed start must not test a cluster that is rolling back or has moved on.
        let assignment = self.cache.get(&check.rollout).ok_or(Error::NotAssigned)?;
        if assignment.spec.intent != Intent::Apply || assignment.spec.rollout.run > check.run {
            return Err(Error::NotAssigned);
        }
        // Before the request, whose response can be lost, and after it, because a cleanup may have found nothing since.
        self.tracked.insert(&assignment, &object.namespace);
        if existing.is_none() {
            let body = manifest::build(check, query.job, &assignment.spec.rollout.uid, &self.policy)
                .map_err(Error::Refused)?;
            objects::create_strict(&self.client, &object, &self.kind, &body, FIELD_MANAGER, WriteMode::Persist).await?;
            self.tracked.insert(&assignment, &object.namespace);
            tracing::info!(rollout = check.rollout, metric = check.metric, %object, "started analysis Job");
        }
        Ok(QueryResult::Running(object.to_string()))
    }

    async fn poll_job(&self, query: &JobQuery<'_>) -> Result<QueryResult, Error> {
        let object = query.object();
        let inconclusive = |cause: &str| QueryResult::Finished(Verdict::Inconclusive, format!("{object} {cause}"));
        let Some(live) = objects::read(&self.client, &object, &self.kind).await?.filter(|live| query.owns(live)) else {
            return Ok(inconclusive("was deleted before its result was known"));
        };
        let passed = QueryResult::Finished(Verdict::Pass, format!("{object} completed"));
        if verdict::has_passed(&live) {
            return Ok(passed);
        }
        let owner = PodOwner {
            namespace: object.namespace.clone(),
            uid: string_at(&live, "/metadata/uid").to_owned(),
            selector: serde_json::from_value(live["spec"]["selector"].clone()).unwrap_or_default(),
        };
        let pods = pods::list_mapped(&self.client, &owner.namespace, &owner.selector, |pod| {
            pods::is_owned(pod, &owner.uid).then(|| JobPod::of(pod, &live))
        })
        .await?;
        let running = QueryResult::Running(object.to_string());
        let blocked = |cause: &str| inconclusive(&format!("has no result: {}", verdict::describe_blocked(cause)));
        Ok(match verdict::assess(&live, &pods, now().0) {
            JobState::Running => running,
            JobState::Passed => passed,
            JobState::Blocked if self.policy.keeps_stuck_pods && pods.iter().any(JobPod::needs_retry) => {
                blocked(&format!("a retry requires {}", self.policy.pod_deletion_value()))
            }
            JobState::Blocked => match self.unblock_job(&object, &live, &pods).await {
                Err(error) if error.is_forbidden() || error.invalid_object().is_some() => {
                    blocked(&format!("the agent may not start the next pod; upgrade its permissions: {error}"))
                }
                result => result.map(|()| running)?,
            },
            JobState::Suspended => self.diagnose(None, format!("cannot start: {object} is suspended"), None).await,
            JobState::Starting => match self.find_cause(&owner).await {
                Some(cause) => self.diagnose(None, format!("cannot start: {}", cause.text), cause.pod.as_deref()).await,
                None => running,
            },
            JobState::Failed(failed) => {
                self.keep_failed_job(query, &live, &pods).await;
                self.describe_failure(&owner.namespace, &failed, &pods).await
            }
            JobState::TimedOut(seconds) => {
                self.describe_timeout(&owner, format!("{object} exceeded its deadline of {seconds}s")).await
            }
            JobState::Interrupted(cause) => {
                let pod = pods.iter().find_map(|pod| pod.failed.as_deref());
                self.diagnose(Some(Verdict::Inconclusive), format!("{object} has no result: {cause}"), pod).await
            }
        })
    }

    async fn cancel_job(&self, query: &JobQuery<'_>) -> Result<QueryResult, Error> {
        let object = query.object();
        let live = objects::read(&self.client, &object, &self.kind).await?;
        if let Some(live) = live.filter(|live| query.owns(live) && !verdict::has_failed(live)) {
            objects::delete(&self.client, &object, &self.kind, string_at(&live, "/metadata/uid")).await?;
        }
        Ok(QueryResult::DONE)
    }

    async fn find_cause(&self, owner: &PodOwner) -> Option<PodFinding> {
        self.cause_finder.diagnose_pods(owner).await.filter(|finding| finding.is_certain)
    }

    /// If the deadline has deleted the pods, the hub adds the last known cause.
    async fn describe_timeout(&self, owner: &PodOwner, text: String) -> QueryResult {
        let Some(cause) = self.find_cause(owner).await else {
            return QueryResult::Finished(Verdict::Inconclusive, text);
        };
        self.diagnose(Some(Verdict::Inconclusive), format!("{text}: {}", cause.text), cause.pod.as_deref()).await
    }

    async fn describe_failure(&self, namespace: &str, failed: &FailedContainer, pods: &[JobPod]) -> QueryResult {
        let FailedContainer { pod, container, exit_code } = failed;
        let Some(live) = pods.iter().find(|live| live.name == *pod) else {
            return QueryResult::Finished(Verdict::Fail, format!("exit code {exit_code}"));
        };
        // A rollback keeps a failed Job and its pods.
        let text = format!(
            "exit code {exit_code}{}{}",
            crds::LOG_HINT,
            crds::command!("kubectl logs -n {namespace} {pod} -c {container}", namespace, pod, container)
        );
        self.diagnose(Some(Verdict::Fail), text, live.failed.as_deref()).await
    }

    async fn diagnose(&self, verdict: Option<Verdict>, message: String, pod: Option<&FailedPod>) -> QueryResult {
        QueryResult::Diagnosed(Diagnosis { verdict, message, evidence: self.cause_finder.collect_evidence(pod).await })
    }
}

fn job_reference(namespace: &str, name: &str) -> ObjectRef {
    let [api_version, kind, namespace, name] = ["batch/v1", "Job", namespace, name].map(str::to_owned);
    ObjectRef { api_version, kind, namespace, name }
}

#[cfg(test)]
#[path = "job/job_test.rs"]
mod tests;
