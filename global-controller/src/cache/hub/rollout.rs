//! A cached rollout from the hub.
//!
//! A changed spec is cached at once, as raw JSON, and is validated later (see [`super::validation`]). Until then the
//! rollout counts as invalid. An invalid rollout keeps only its metadata, status, problems, spec hash and the names of
//! its objects. Deletion, an abort and a running rollback need nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crds::{
    Artifact, COMMIT_ANNOTATION, ClusterScopeRollout, ClusterScopeRolloutSpec, ClusterScopeRolloutStatus, FINALIZER,
    Manifest, ManifestBundle, Manifests, ObjectRef, SOURCE_ANNOTATION, Scopes, VERSION_ANNOTATION, short_sha256,
    spec_hash,
};
use kube::api::{ObjectMeta, PartialObjectMeta, PartialObjectMetaExt as _};
use rollout_core::{
    Analysis, DesiredState, GateSettings, OwnerLabels, Problem, ProblemScope, Provenance, Rollout, RolloutName,
    SpecHash, Target, resolve_references, validate_with_artifact,
};
use serde_json::value::{RawValue, to_raw_value};
use tokio::time::Instant;

use super::raw_object::{Finalizers, RawObject, check_spec_size, parse_object};
use super::templates::ResolutionInputs;

/// A rollout on the hub.
#[derive(Debug)]
pub(crate) struct HubRollout {
    object: PartialObjectMeta<ClusterScopeRollout>,
    /// The status on the hub, or `None` if it is missing or unreadable.
    pub status: Option<ClusterScopeRolloutStatus>,
    pub finalizers: Finalizers,
    pub provenance: Provenance,
    spec: Arc<CachedSpec>,
}

/// What is kept of a spec. Shared between versions of a rollout that differ only in status or metadata.
#[derive(Clone, Debug)]
struct CachedSpec {
    desired: DesiredState,
    /// For each analysis, what replaces `desired` while its queries must be PromQL, which depends on the configuration.
    /// `None` if they are.
    invalid_promql: Vec<Option<DesiredState>>,
    hash: SpecHash,
    /// The objects that the spec changes. Empty if their names are unreadable.
    objects: Vec<ObjectRef>,
    scopes: Scopes,
    /// The hash of the raw spec JSON. Empty if the rollout was not read from JSON.
    raw_hash: String,
    content: SpecContent,
}

#[derive(Clone, Debug)]
enum SpecContent {
    /// The spec as JSON, and the time since which the rollout has had no validated spec.
    Unvalidated { json: Arc<str>, since: Instant },
    /// The manifests of a valid spec. As JSON they take up to 42 times less memory than parsed.
    Manifests(Box<RawValue>),
    /// The spec is valid so far, but its artifact is not loaded. `since` is as for `Unvalidated`, until a pull fails.
    PendingArtifact { pending: Arc<PendingArtifact>, since: Option<Instant> },
    /// The manifests of a valid spec with an artifact.
    Bundle(ManifestBundle),
    /// The spec cannot be parsed.
    Unreadable,
    /// The spec is invalid, or the rollout is being deleted.
    Dropped,
}

/// A spec that waits for its artifact.
#[derive(Debug)]
pub(crate) struct PendingArtifact {
    pub artifact: Artifact,
    json: Arc<str>,
}

/// The scopes in `spec.artifact`. Serde skips the rest of the spec without building it.
#[derive(serde::Deserialize)]
struct DeclaredScopes {
    artifact: Option<Scopes>,
}

impl HubRollout {
    /// Validates a rollout that has no artifact. For tests.
    #[cfg(test)]
    pub fn new(object: ClusterScopeRollout) -> Self {
        Self::validate(object, None)
    }

    /// Validates a rollout and the manifests of its artifact. This can take seconds, so it must not run on the async runtime.
    pub fn validate(object: ClusterScopeRollout, bundle: Option<&ManifestBundle>) -> Self {
        let desired = desired(&object.metadata, || validate_rollout(&object, bundle));
        let ClusterScopeRollout { metadata, spec, status } = object;
        let manifests = desired.rollout().and_then(|rollout| rollout.payload.as_ref()?.content.manifests());
        let (content, objects) = if let Some((manifests, bundle)) = manifests.zip(bundle) {
            (SpecContent::Bundle(bundle.clone()), manifests.objects.to_vec())
        } else {
            let json = desired.rollout().and_then(|_| to_raw_value(&spec.manifests).ok());
            // Each variant can have its own manifest for an object.
            let mut objects = spec.objects();
            let mut seen = BTreeSet::new();
            objects.retain(|object| seen.insert(Target::of_object(object)));
            (json.map_or(SpecContent::Dropped, SpecContent::Manifests), objects)
        };
        let hash = parsed_hash(&spec);
        let scopes = Scopes::from_spec(&spec);
        let invalid_promql = invalid_promql(&desired);
        let spec =
            Arc::new(CachedSpec { desired, invalid_promql, hash, objects, scopes, raw_hash: String::new(), content });
        let names = metadata.finalizers.as_deref().unwrap_or_default();
        let finalizers = Finalizers { count: names.len(), own_index: names.iter().position(|name| name == FINALIZER) };
        Self { object: metadata.into_response_partial(), status, finalizers, provenance: Provenance::default(), spec }
    }

    /// Reads a rollout and parses its spec only to compute the hash, which can reveal a restored hub (rule 43). The
    /// spec is left unvalidated.
    pub fn read(item: &RawObject) -> Result<Self, Problem> {
        if let Some(problem) = check_spec_size(item.spec()) {
            return Ok(Self::from_parts(item, CachedSpec::rejected(&item.metadata, item.spec(), problem)));
        }
        let hash = parsed_hash(&item.parse::<ClusterScopeRollout>()?.spec);
        Ok(Self::from_parts(item, CachedSpec { hash, ..CachedSpec::unvalidated(item, Instant::now()) }))
    }

    /// Reads a rollout without parsing its spec, or returns `None` if the generation is not newer than that of
    /// `cached`. The spec of a new generation cannot contradict an earlier one, so its hash can wait for validation.
    pub fn read_new_generation(item: &RawObject, cached: Option<&Self>) -> Option<Self> {
        let cached = cached.filter(|cached| cached.metadata.uid == item.metadata.uid);
        let is_new = cached.is_none_or(|cached| cached.metadata.generation < item.metadata.generation);
        (is_new && check_spec_size(item.spec()).is_none()).then(|| {
            let since = cached.and_then(Self::unvalidated_since).unwrap_or_else(Instant::now);
            Self::from_parts(item, CachedSpec::unvalidated(item, since))
        })
    }

    /// Returns a copy with the metadata and status of `item`, or `None` if the spec or its version changed.
    pub fn with_metadata_and_status(&self, item: &RawObject) -> Option<Self> {
        let spec_key =
            |metadata: &ObjectMeta| (metadata.uid.clone(), metadata.generation, metadata.deletion_timestamp.is_some());
        // A restored hub may have a different spec with the same generation.
        let is_same = spec_key(&self.metadata) == spec_key(&item.metadata)
            && self.spec.raw_hash == short_sha256(item.spec())
            && self.metadata.annotations == revision_annotations(item);
        is_same.then(|| Self::from_parts(item, Arc::clone(&self.spec)))
    }

    /// Returns an invalid rollout for an object that cannot be parsed.
    pub fn unreadable(item: &RawObject, problem: Problem) -> Self {
        let spec = CachedSpec::rejected(&item.metadata, item.spec(), problem);
        Self::from_parts(item, CachedSpec { content: SpecContent::Unreadable, ..spec })
    }

    fn from_parts(item: &RawObject, spec: impl Into<Arc<CachedSpec>>) -> Self {
        let labels = item.metadata.labels.clone();
        let metadata = ObjectMeta { labels, annotations: revision_annotations(item), ..item.identity() };
        Self {
            object: metadata.into_response_partial(),
            status: item.status(),
            finalizers: item.finalizers,
            provenance: item.provenance.clone(),
            spec: spec.into(),
        }
    }

    /// Returns a copy whose spec is validated. This can take seconds, so it must not run on the async runtime.
    pub fn validated(&self) -> Self {
        let SpecContent::Unvalidated { json, since } = &self.spec.content else { return self.with_spec(&self.spec) };
        let validated = self.validate_json(json, None);
        let Some(artifact) = validated.artifact() else { return validated };
        let pending = Arc::new(PendingArtifact { artifact: artifact.clone(), json: Arc::clone(json) });
        validated.with_content(self.desired().clone(), SpecContent::PendingArtifact { pending, since: Some(*since) })
    }

    /// Returns the artifact that the spec waits for.
    pub fn pending_artifact(&self) -> Option<&Arc<PendingArtifact>> {
        match &self.spec.content {
            SpecContent::PendingArtifact { pending, .. } => Some(pending),
            _ => None,
        }
    }

    /// Like [`Self::validated`], with the manifests of the pending artifact.
    pub fn with_artifact(&self, bundle: &ManifestBundle) -> Self {
        self.pending_artifact()
            .map_or_else(|| self.with_spec(&self.spec), |pending| self.validate_json(&pending.json, Some(bundle)))
    }

    /// Returns an invalid copy. Its artifact stays pending if the problem may be temporary.
    pub fn with_artifact_problem(&self, problem: Problem) -> Self {
        let pending = if problem.scope == ProblemScope::Registry { self.pending_artifact().cloned() } else { None };
        let content =
            pending.map_or(SpecContent::Dropped, |pending| SpecContent::PendingArtifact { pending, since: None });
        self.with_content(desired(&self.metadata, || Err(vec![problem])), content)
    }

    /// Returns a copy whose templates are resolved. This parses their queries, so it must not run on the async runtime.
    pub fn resolved(&self, ResolutionInputs { rollout, gates, current }: &ResolutionInputs) -> Self {
        let check_syntax = |field: &str, analysis: &Analysis| syntax_problems(field, analysis, gates);
        let desired = desired(&self.metadata, || Ok(resolve_references(rollout, current, &check_syntax)));
        self.with_content(desired, self.spec.content.clone())
    }

    fn with_content(&self, desired: DesiredState, content: SpecContent) -> Self {
        self.with_spec(&Arc::new(CachedSpec {
            desired,
            content,
            invalid_promql: Vec::new(),
            ..CachedSpec::clone(&self.spec)
        }))
    }

    fn artifact(&self) -> Option<&Artifact> {
        self.desired().rollout()?.payload.as_ref()?.content.artifact()
    }

    /// Returns the artifact of a valid spec, and its manifests.
    pub fn bundle(&self) -> Option<(&Artifact, &ManifestBundle)> {
        let SpecContent::Bundle(bundle) = &self.spec.content else { return None };
        Some((self.artifact()?, bundle))
    }

    fn validate_json(&self, json: &str, bundle: Option<&ManifestBundle>) -> Self {
        let mut validated = match parse_object(&self.metadata, json, None) {
            Ok(object) => Self::validate(object, bundle),
            Err(problem) => {
                let spec = CachedSpec::rejected(&self.metadata, json, problem);
                return self.with_spec(&Arc::new(CachedSpec { content: SpecContent::Unreadable, ..spec }));
            }
        };
        if let Some(spec) = Arc::get_mut(&mut validated.spec) {
            spec.raw_hash.clone_from(&self.spec.raw_hash);
            // The names in an invalid spec can be as large as the spec. Those read from the JSON are truncated.
            if spec.desired.rollout().is_none() {
                spec.objects.clone_from(&self.spec.objects);
            }
        }
        self.with_spec(&validated.spec)
    }

    /// Returns a copy with the spec of `validated`, or `None` if the spec is no longer that of `unvalidated`.
    pub fn with_validation(&self, unvalidated: &Self, validated: &Self) -> Option<Self> {
        Arc::ptr_eq(&self.spec, &unvalidated.spec).then(|| self.with_spec(&validated.spec))
    }

    fn with_spec(&self, spec: &Arc<CachedSpec>) -> Self {
        let object = self.object.clone();
        let status = self.status.clone();
        Self {
            object,
            status,
            finalizers: self.finalizers,
            provenance: self.provenance.clone(),
            spec: Arc::clone(spec),
        }
    }

    /// Returns the time since which the rollout has been waiting for validation, or `None` if it is not waiting.
    pub fn unvalidated_since(&self) -> Option<Instant> {
        match self.spec.content {
            SpecContent::Unvalidated { since, .. } => Some(since),
            SpecContent::PendingArtifact { since, .. } => since,
            _ => None,
        }
    }

    /// Returns the number of bytes of the spec that the cache holds as JSON.
    pub fn json_bytes(&self) -> usize {
        match &self.spec.content {
            SpecContent::Unvalidated { json, .. } => json.len(),
            SpecContent::Manifests(json) => json.get().len(),
            SpecContent::PendingArtifact { pending, .. } => pending.json.len(),
            SpecContent::Bundle(_) | SpecContent::Unreadable | SpecContent::Dropped => 0,
        }
    }

    /// Returns true if the spec cannot be parsed.
    pub fn is_unreadable(&self) -> bool {
        matches!(self.spec.content, SpecContent::Unreadable)
    }

    /// Returns the hash that identifies the spec.
    pub fn hash(&self) -> &SpecHash {
        &self.spec.hash
    }

    /// Returns the desired state: a valid rollout, a deletion, or the validation problems.
    pub fn desired(&self) -> &DesiredState {
        &self.spec.desired
    }

    /// Like [`Self::desired`], but invalid if a query must be PromQL under these `settings` and is not.
    pub fn desired_with(&self, settings: &GateSettings) -> &DesiredState {
        analyses_of(self.desired())
            .zip(&self.spec.invalid_promql)
            .find_map(|((_, analysis), invalid)| match invalid {
                Some(invalid) if settings.is_promql(analysis) => Some(invalid),
                _ => None,
            })
            .unwrap_or(self.desired())
    }

    /// Returns the names in `spec.dependsOn`, or none if the spec is not valid.
    pub fn depends_on(&self) -> &[RolloutName] {
        self.desired().rollout().map(|rollout| rollout.depends_on.as_slice()).unwrap_or_default()
    }

    /// Returns the manifests as a JSON list, if the spec is valid and has the `expected` manifests.
    pub fn manifests(&self, expected: &Manifests) -> Option<&RawValue> {
        let SpecContent::Manifests(json) = &self.spec.content else { return None };
        (self.desired().rollout()?.payload.as_ref()?.content.manifests()? == expected).then_some(json)
    }

    /// Returns the objects that the spec changes in each member, even if it is invalid.
    pub fn objects(&self) -> &[ObjectRef] {
        &self.spec.objects
    }

    /// Returns the scopes (namespaces and cluster-scoped kinds) that the spec changes, even if it is invalid.
    pub fn spec_scopes(&self) -> &Scopes {
        &self.spec.scopes
    }

    /// Returns the scopes of the spec, and those in which the members still have objects of an earlier revision.
    pub fn scopes(&self) -> Scopes {
        self.spec.scopes.clone().with_deployed(self.status.as_ref())
    }

    /// Returns the name under which the rollout shares queues and quotas: its first scope. An author needs permission in
    /// every scope, so an author can neither use another tenant's share nor get more by creating more rollouts.
    pub fn tenant(&self) -> String {
        self.scopes().resources().next().map(|(resource, name)| format!("{resource}/{name}")).unwrap_or_default()
    }

    /// Returns the labels that alerts and notifications carry.
    pub fn owner_labels(&self) -> OwnerLabels {
        self.metadata.labels.as_ref().map(OwnerLabels::select).unwrap_or_default()
    }

    /// Returns the claim targets of [`Self::objects`].
    pub fn targets(&self) -> Vec<Target> {
        self.objects().iter().map(Target::of_object).collect()
    }

    /// Returns true if the rollout has the controller's finalizer. Nothing is assigned without it, because the rollout
    /// could be deleted unnoticed.
    pub fn has_finalizer(&self) -> bool {
        self.finalizers.own_index.is_some()
    }
}

impl CachedSpec {
    /// Returns a spec that is invalid without being parsed.
    fn rejected(metadata: &ObjectMeta, json: &str, problem: Problem) -> Self {
        let raw_hash = short_sha256(json);
        // Use a distinct release string, so that this hash of the raw JSON is never compared with the hash of the
        // parsed spec.
        let release = format!("{}, unread", hash_release());
        let outlines = ClusterScopeRolloutSpec::outlines_in_json(json);
        let declared = serde_json::from_str(json).ok().and_then(|spec: DeclaredScopes| spec.artifact);
        Self {
            desired: desired(metadata, || Err(vec![problem])),
            invalid_promql: Vec::new(),
            hash: SpecHash { release, hash: raw_hash.clone() },
            objects: outlines.iter().flatten().map(Manifest::object).collect(),
            scopes: declared
                .or_else(|| outlines.as_deref().map(Scopes::from_manifests))
                .unwrap_or_else(Scopes::unknown),
            raw_hash,
            content: SpecContent::Dropped,
        }
    }

    /// Returns a spec that waits for validation, unless the rollout is being deleted.
    fn unvalidated(item: &RawObject, since: Instant) -> Self {
        let spec = Self::rejected(&item.metadata, item.spec(), unvalidated_problem());
        let content = if spec.desired.is_deleted() {
            SpecContent::Dropped
        } else {
            SpecContent::Unvalidated { json: Arc::clone(item.spec()), since }
        };
        // This hash contradicts no other. Raw JSON also changes when an upgraded CRD adds a default.
        Self { hash: SpecHash { release: "unhashed".to_owned(), hash: String::new() }, content, ..spec }
    }
}

/// Returns the annotations that validation reads. [`RawObject`] has dropped any value of more than a few KiB.
fn revision_annotations(item: &RawObject) -> Option<BTreeMap<String, String>> {
    let all = item.metadata.annotations.as_ref()?;
    let found = [VERSION_ANNOTATION, COMMIT_ANNOTATION, SOURCE_ANNOTATION].map(|key| all.get_key_value(key));
    let kept: BTreeMap<_, _> = found.into_iter().flatten().map(|(key, value)| (key.clone(), value.clone())).collect();
    (!kept.is_empty()).then_some(kept)
}

fn parsed_hash(spec: &ClusterScopeRolloutSpec) -> SpecHash {
    SpecHash { release: hash_release(), hash: spec_hash(spec) }
}

/// Names the releases whose hashes are comparable. An upgraded CRD can prune a field without raising the generation, which
/// must not count as a restored hub.
fn hash_release() -> String {
    format!("{}, format {}", env!("CARGO_PKG_VERSION"), crds::RECORD_FORMAT)
}

/// Gives access to the rollout's metadata.
impl std::ops::Deref for HubRollout {
    type Target = PartialObjectMeta<ClusterScopeRollout>;

    fn deref(&self) -> &Self::Target {
        &self.object
    }
}

/// Derives the desired state of an object. The spec of an object that is being deleted is not validated.
fn desired(metadata: &ObjectMeta, validate_spec: impl FnOnce() -> Result<Rollout, Vec<Problem>>) -> DesiredState {
    let generation = metadata.generation.unwrap_or_default();
    if metadata.deletion_timestamp.is_some() {
        return DesiredState::Deleted { generation };
    }
    // Every replica validates every object on each start, so a panic must only affect the object that caused it.
    match catch_unwind(AssertUnwindSafe(validate_spec)).unwrap_or_else(|_| Err(vec![validation_panic_problem()])) {
        Ok(rollout) => DesiredState::Present { rollout: Arc::new(rollout) },
        Err(problems) => DesiredState::Invalid { problems: problems.into(), generation },
    }
}

/// Returns the analyses of the spec and its stages, each with its field path.
fn analyses_of(desired: &DesiredState) -> impl Iterator<Item = (String, &Analysis)> {
    desired.rollout().into_iter().flat_map(|rollout| rollout.pipeline.analyses())
}

fn invalid_promql(desired: &DesiredState) -> Vec<Option<DesiredState>> {
    let states = analyses_of(desired).map(|(field, analysis)| {
        let problems = gate_query::validate_queries(&field, analysis);
        (!problems.is_empty())
            .then(|| DesiredState::Invalid { problems: problems.into(), generation: desired.generation() })
    });
    states.collect()
}

/// Returns the errors in the addresses, conditions and queries of the analysis at `field`.
fn syntax_problems(field: &str, analysis: &Analysis, gates: &GateSettings) -> Vec<Problem> {
    let mut problems = analysis_problems(field, analysis);
    if gates.is_promql(analysis) {
        problems.extend(gate_query::validate_queries(field, analysis));
    }
    problems
}

fn address_problem(field: &str, analysis: &Analysis) -> Option<Problem> {
    let value = analysis.address.as_ref()?.to_string();
    let message = prometheus_query::Address::parse(&value).err()?.to_string();
    Some(Problem { field: format!("{field}.prometheus.address"), value, message, scope: ProblemScope::Field })
}

/// Returns the problems of an analysis or template that the core cannot find, and that no configuration changes.
fn analysis_problems(field: &str, analysis: &Analysis) -> Vec<Problem> {
    let conditions = analysis.checks().filter_map(|(name, check)| {
        let crds::CheckSpec::Web(web) = check else { return None };
        let value = web.success_condition.clone();
        let message = analysis_provider::web::parse_condition(&rollout_core::with_example_values(&value)).err()?;
        Some(Problem {
            field: format!("{field}.metrics[{name}].successCondition"),
            value,
            message,
            scope: ProblemScope::Field,
        })
    });
    address_problem(field, analysis).into_iter().chain(conditions).collect()
}

fn validate_rollout(object: &ClusterScopeRollout, bundle: Option<&ManifestBundle>) -> Result<Rollout, Vec<Problem>> {
    let rollout = validate_with_artifact(object, bundle)?;
    let mut problems: Vec<Problem> =
        rollout.pipeline.analyses().flat_map(|(field, analysis)| analysis_problems(&field, analysis)).collect();
    problems.extend(cel_health::validate(&object.spec.health_check_exprs).into_iter().map(|error| Problem {
        field: format!("spec.healthCheckExprs{}", error.field),
        value: error.value,
        message: error.message,
        scope: ProblemScope::Field,
    }));
    if problems.is_empty() { Ok(rollout) } else { Err(problems) }
}

/// Returns the problem that makes a spec count as invalid until it is validated and resolved.
pub(crate) fn unvalidated_problem() -> Problem {
    let field = "spec".to_owned();
    let message = "is waiting to be validated".to_owned();
    Problem { field, value: String::new(), message, scope: ProblemScope::Field }
}

fn validation_panic_problem() -> Problem {
    let message = "could not be validated because of a controller bug; revert the latest change and report the bug";
    Problem { field: "spec".to_owned(), value: String::new(), message: message.to_owned(), scope: ProblemScope::Field }
}

#[cfg(test)]
#[path = "rollout_test.rs"]
mod tests;
