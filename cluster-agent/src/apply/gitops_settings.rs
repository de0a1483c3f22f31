//! Refuses a change that Argo CD or Flux would not deploy, or whose deployment the agent could not confirm (rule 13).

use crds::{HealthCheckExpr, ObjectRef};
use k8s_openapi::jiff::SignedDuration;
use kube::Client;
use serde_json::Value;

use super::SyncContext;
use super::errors::Error;
use crate::cluster::gitops::is_automated;
use crate::cluster::json_object::JsonObject as _;
use crate::health::flux;
use crate::health::readiness::{items_at, string_at};

const SKIP_RECONCILE_ANNOTATION: &str = "argocd.argoproj.io/skip-reconcile";
/// The fields that name the source of an Application. The first one that is set overrides the others.
const APPLICATION_SOURCES: [&str; 3] = ["sourceHydrator", "sources", "source"];
/// The same for the `ref` of a `GitRepository`.
const GIT_REFERENCES: [&str; 5] = ["commit", "name", "semver", "tag", "branch"];
/// The same for the `ref` of an `OCIRepository`.
const OCI_REFERENCES: [&str; 3] = ["digest", "semver", "tag"];

/// The time for which a health check may block a rollback, whatever the progress deadline is. It is the default deadline.
const TOLERATED_BLOCK_SECONDS: i64 = 600;
/// How much shorter than its interval the default timeout of a Kustomization is.
const TIMEOUT_MARGIN_SECONDS: i64 = 30;

/// A setting that is in the way of a change. The text follows the name of the object.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("is not synced automatically, so Argo CD would not deploy the change; set spec.syncPolicy.automated")]
    NotAutomated,
    #[error(
        "is not synced automatically, so Argo CD would not deploy the change; remove spec.syncPolicy.automated.enabled"
    )]
    AutomationDisabled,
    #[error("is skipped by Argo CD; remove the annotation {SKIP_RECONCILE_ANNOTATION}")]
    Skipped,
    #[error(
        "is hydrated to a branch that Argo CD does not sync, so the change would not be deployed; remove spec.sourceHydrator.hydrateTo"
    )]
    HydratedElsewhere,
    #[error("is suspended, so Flux would not deploy the change; remove spec.suspend")]
    Suspended,
    #[error("has {by}, which overrides {field}; remove {by}, or roll out that field instead")]
    Overridden { field: String, by: String },
    #[error("has a chart from a {kind}, so Flux ignores {field}; roll out the revision of that source instead")]
    VersionIgnored { kind: String, field: String },
    #[error(
        "has no Kustomization or HelmRelease that deploys it; point spec.sourceRef of one to it, or add healthCheckExprs for its kind"
    )]
    NoConsumer,
    #[error("is deployed by {0}, which is suspended; remove spec.suspend there")]
    SuspendedConsumer(String),
    #[error(
        "is deployed by {0}, which ignores a revision with the same chart version; set spec.chart.spec.reconcileStrategy to Revision there"
    )]
    ChartVersionStrategy(String),
    #[error(
        "is in {0}, so the agent cannot confirm what Flux deploys from it; point spec.sourceRef of the consumers to the source itself"
    )]
    IndirectUse(String),
    #[error(
        "could not be rolled back in time, because {kustomization} applies nothing during a health check of up to {seconds}s; set spec.timeout to 5m there"
    )]
    LongHealthCheck { kustomization: String, seconds: i64 },
}

/// A change to one object.
#[derive(Clone, Copy)]
pub(crate) struct Change<'a> {
    pub object: &'a ObjectRef,
    /// The fields that the rollout sets.
    pub requested: &'a Value,
    /// The object with those fields.
    pub next: &'a Value,
    /// The progress deadline of the rollout.
    pub deadline_seconds: i64,
}

impl Change<'_> {
    /// Checks the settings of the object itself.
    pub(crate) fn check_spec(self) -> Result<(), Obstacle> {
        if self.object.is_application() {
            return self.check_application();
        }
        if !self.object.deploys_other_objects() {
            return Ok(());
        }
        if self.next["spec"]["suspend"] == true && self.requested["spec"]["suspend"] != true {
            return Err(Obstacle::Suspended);
        }
        match self.object.kind.as_str() {
            "GitRepository" => self.check_precedence("spec.ref", &GIT_REFERENCES),
            "OCIRepository" => self.check_precedence("spec.ref", &OCI_REFERENCES),
            "Kustomization" => self.check_timeout(self.next),
            "HelmChart" => self.check_chart_version("spec"),
            "HelmRelease" => {
                self.check_precedence("spec", &["chartRef", "chart"])?;
                self.check_precedence("spec.chart.spec.ref", &OCI_REFERENCES)?;
                self.check_chart_version("spec.chart.spec")
            }
            _ => Ok(()),
        }
    }

    /// Checks a field patch. A Flux source then stands for what its consumers deploy, so they are checked too.
    pub(crate) async fn check_patch(self, client: &Client) -> Result<Result<(), Obstacle>, Error> {
        let result = self.check_spec();
        if result.is_err() || !flux::is_source(self.next) {
            return Ok(result);
        }
        if let Some(user) = flux::find_indirect_use(client, self.next).await? {
            return Ok(Err(Obstacle::IndirectUse(user)));
        }
        let consumers = &flux::list_consumers(client, self.next).await?;
        let mut deployers = flux::list_deployers(self.next, consumers);
        Ok(check_consumers(self.next, consumers).and_then(|()| deployers.try_for_each(|one| self.check_timeout(one))))
    }

    /// Checks that a Kustomization gives up on a bad revision in time. Nothing can end its health check from outside.
    fn check_timeout(self, object: &Value) -> Result<(), Obstacle> {
        let spec = &object["spec"];
        let read_seconds = |field: &str| Some(spec[field].as_str()?.parse::<SignedDuration>().ok()?.as_secs());
        let seconds = read_seconds("timeout").or(read_seconds("interval").map(|all| all - TIMEOUT_MARGIN_SECONDS));
        let waits = object["kind"] == "Kustomization"
            && spec["suspend"] != true
            && (spec["wait"] == true || is_set(&spec["healthChecks"]));
        match seconds {
            Some(seconds) if waits && seconds > self.deadline_seconds.max(TOLERATED_BLOCK_SECONDS) => {
                Err(Obstacle::LongHealthCheck { kustomization: object.format_name(), seconds })
            }
            _ => Ok(()),
        }
    }

    fn check_application(self) -> Result<(), Obstacle> {
        if !APPLICATION_SOURCES.iter().any(|field| is_set(&self.requested["spec"][field])) {
            return Ok(());
        }
        self.check_precedence("spec", &APPLICATION_SOURCES)?;
        // Argo CD reads the annotation with Go's `strconv.ParseBool`.
        let skip = &self.next["metadata"]["annotations"][SKIP_RECONCILE_ANNOTATION];
        if ["1", "t", "T", "true", "True", "TRUE"].iter().any(|text| skip == text) {
            return Err(Obstacle::Skipped);
        }
        if self.next["spec"]["sourceHydrator"]["hydrateTo"].is_object() {
            return Err(Obstacle::HydratedElsewhere);
        }
        check_automation(self.next)
    }

    /// Checks that the rollout sets the one of `fields` that counts, if it sets any.
    fn check_precedence(self, parent: &str, fields: &[&str]) -> Result<(), Obstacle> {
        let find_first = |object| fields.iter().find(|field| is_set(&read_path(object, parent)[field]));
        match (find_first(self.requested), find_first(self.next)) {
            (Some(field), Some(by)) if field != by => {
                Err(Obstacle::Overridden { field: format!("{parent}.{field}"), by: format!("{parent}.{by}") })
            }
            _ => Ok(()),
        }
    }

    fn check_chart_version(self, parent: &str) -> Result<(), Obstacle> {
        let requested = read_path(self.requested, parent);
        let kind = match string_at(self.next, "/spec/chart/kind") {
            "OCIRepository" => "OCIRepository",
            _ => string_at(read_path(self.next, parent), "/sourceRef/kind"),
        };
        // A whole manifest can have an unused version beside its chart.
        if is_set(&requested["version"]) && !is_set(&requested["chart"]) && !["", "HelmRepository"].contains(&kind) {
            return Err(Obstacle::VersionIgnored { kind: kind.to_owned(), field: format!("{parent}.version") });
        }
        Ok(())
    }
}

/// Checks that Argo CD syncs an Application by itself.
pub(crate) fn check_automation(app: &Value) -> Result<(), Obstacle> {
    if is_automated(app) {
        Ok(())
    } else if app["spec"]["syncPolicy"]["automated"].is_object() {
        Err(Obstacle::AutomationDisabled)
    } else {
        Err(Obstacle::NotAutomated)
    }
}

/// Checks that a source has an active consumer, and that each of those deploys every revision.
fn check_consumers(source: &Value, consumers: &[Value]) -> Result<(), Obstacle> {
    let (suspended, active): (Vec<&Value>, Vec<&Value>) =
        flux::list_deployers(source, consumers).partition(|consumer| consumer["spec"]["suspend"] == true);
    if active.is_empty() {
        return Err(suspended
            .first()
            .map_or(Obstacle::NoConsumer, |one| Obstacle::SuspendedConsumer(one.format_name())));
    }
    for consumer in active {
        let chart = flux::find_chart(consumer, source, consumers);
        if chart.is_some_and(|chart| chart["spec"]["reconcileStrategy"] != "Revision") {
            return Err(Obstacle::ChartVersionStrategy(consumer.format_name()));
        }
    }
    Ok(())
}

fn read_path<'a>(object: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(object, |parent, key| &parent[key])
}

/// To Argo CD and Flux, an empty string or list is the same as a missing one.
fn is_set(value: &Value) -> bool {
    value.is_object() || value.as_str().is_some_and(|text| !text.is_empty()) || items_at(value, "").next().is_some()
}

/// Returns a rejection for each Argo CD or Flux object that has an obstacle. `predict` returns an object after the update, if
/// that changes it.
pub(super) async fn preflight(
    client: &Client,
    ctx: &SyncContext<'_>,
    predict: &impl Fn(&ObjectRef) -> Option<Value>,
) -> Result<Vec<String>, Error> {
    let mut rejected = Vec::new();
    for target in ctx.desired.objects.iter().filter(|target| target.object.deploys_other_objects()) {
        let object = &target.object;
        // The rollout's own check says when such an object is deployed.
        if HealthCheckExpr::find(ctx.assignment.health_checks(), object).is_some() {
            continue;
        }
        let requested = &target.manifest.unpack();
        let change =
            Change { object, requested, next: requested, deadline_seconds: ctx.assignment.spec.deadline_seconds };
        let result = match ctx.live_objects.value(object) {
            Some(live) if target.is_field_patch => {
                Change { next: &target.next_content(&live), ..change }.check_patch(client).await?
            }
            Some(live) => match predict(object).filter(|next| next["spec"] != live["spec"]) {
                Some(next) => Change { next: &next, ..change }.check_spec(),
                None => Ok(()),
            },
            None if target.is_field_patch => Ok(()),
            None => change.check_spec(),
        };
        rejected.extend(result.err().map(|obstacle| format!("{object} {obstacle}")));
    }
    Ok(rejected)
}

#[cfg(test)]
#[path = "gitops_settings_test.rs"]
mod tests;
