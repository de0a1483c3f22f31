//! A client for the hub API server that uses one user's credentials.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use crds::{ClusterScopeRollout, ClusterScopeRolloutSpec, ClusterScopeRolloutStatus, GROUP, RolloutAction, Scopes};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::authorization::v1::{
    NonResourceAttributes, ResourceAttributes, ResourceRule, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
    SelfSubjectRulesReview, SelfSubjectRulesReviewSpec,
};
use kube::api::{GetParams, ListParams, ObjectList, ObjectMeta, Patch, PatchParams, PostParams, Request, WatchParams};
use kube::{Api, Client, Resource as _};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::FIELD_MANAGER;

/// Timeout of one hub request.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of rollout names, and of scopes, checked per user. Each costs one hub request.
const MAX_CHECKED_NAMES: usize = 500;
/// Number of those requests in flight.
const CONCURRENCY: usize = 8;

/// Maximum memory of a parsed rollout or payload, in bytes: the largest valid spec with its status and metadata. The
/// controller's dashboard uses this client too, and an object that the API server accepts can take 200 MiB.
pub(crate) const MAX_PARSED_BYTES: usize = 12 * 1024 * 1024;

/// Number of rollouts per list request.
const PAGE_SIZE: u32 = 500;

/// HTTP status of an optimistic concurrency conflict.
const CONFLICT: u16 = 409;
const UNAUTHORIZED: u16 = 401;
const FORBIDDEN: u16 = 403;
const NOT_FOUND: u16 = 404;

/// The API server rejected the credentials as invalid, expired or revoked. Holds the server's message.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnauthenticatedError(String);

/// The changes of one rollout, without their content.
pub(crate) type RolloutChanges = BoxStream<'static, kube::Result<()>>;

/// A hub client with the permissions of one user.
#[derive(Clone)]
pub struct HubClient {
    client: Client,
    /// The result of [`Self::can_watch_actions`]. The dashboard needs it for each action.
    can_watch_actions: Arc<OnceCell<bool>>,
}

impl std::fmt::Debug for HubClient {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("HubClient").finish_non_exhaustive()
    }
}

impl HubClient {
    /// Wraps a Kubernetes client.
    pub fn new(client: Client) -> Self {
        Self { client, can_watch_actions: Arc::default() }
    }

    /// Returns the underlying client.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the API for rollouts.
    pub fn rollouts(&self) -> Api<ClusterScopeRollout> {
        Api::all(self.client.clone())
    }

    /// Returns the names of the rollouts that the user may read, or `None` if the user may list all.
    pub async fn find_own_names(&self) -> Result<Option<BTreeSet<String>>> {
        if self.can("list", None).await? {
            return Ok(None);
        }
        let names = self.gettable_rollout_names().await?;
        ensure!(!names.is_empty(), "you cannot list rollouts, and none of your roles names one. Ask an administrator");
        Ok(Some(names))
    }

    /// Lists the rollouts that the user may read and that match a label selector. They are raw JSON, so that one
    /// unparsable rollout does not hide the others.
    pub async fn list_rollouts(&self, selector: Option<&str>) -> Result<Vec<Box<RawValue>>> {
        let parameters = ListParams { label_selector: selector.map(str::to_owned), ..ListParams::default() };
        let Some(names) = self.find_own_names().await? else { return self.list_pages(parameters).await };
        // RBAC applies `resourceNames` to a list that selects one name.
        let lists =
            names.into_iter().map(|name| self.list_pages(parameters.clone().fields(&format!("metadata.name={name}"))));
        stream::iter(lists.collect::<Vec<_>>()).buffered(CONCURRENCY).try_concat().await
    }

    async fn list_pages(&self, parameters: ListParams) -> Result<Vec<Box<RawValue>>> {
        let mut parameters = parameters.limit(PAGE_SIZE);
        let mut items = Vec::new();
        loop {
            let page = self.list_page(&parameters).await?;
            items.extend(page.items);
            match page.metadata.continue_.filter(|token| !token.is_empty()) {
                Some(token) => parameters = parameters.continue_token(&token),
                None => return Ok(items),
            }
        }
    }

    /// Lists one page of rollouts as raw JSON.
    pub async fn list_page(&self, parameters: &ListParams) -> Result<ObjectList<Box<RawValue>>> {
        let request = Request::new(ClusterScopeRollout::url_path(&(), None)).list(parameters)?;
        with_timeout(self.client.request(request)).await
    }

    /// Returns the API for actions.
    pub fn actions(&self) -> Api<RolloutAction> {
        Api::all(self.client.clone())
    }

    /// Fetches the named rollout.
    ///
    /// # Errors
    ///
    /// Fails if the request fails, or if the rollout does not exist, is unreadable or is too large to parse.
    pub async fn rollout(&self, name: &str) -> Result<ClusterScopeRollout> {
        parse_rollout(name, &self.rollout_json(name).await?)
    }

    /// Fetches the named rollout to act on its run. See [`parse_rollout_for_action`].
    pub async fn rollout_for_action(&self, name: &str) -> Result<ClusterScopeRollout> {
        parse_rollout_for_action(name, &self.rollout_json(name).await?)
    }

    async fn rollout_json(&self, name: &str) -> Result<String> {
        let request = Request::new(ClusterScopeRollout::url_path(&(), None)).get(name, &GetParams::default())?;
        let get = async {
            match self.client.request_text(request).await {
                Err(kube::Error::Api(status)) if status.code == NOT_FOUND => Ok(None),
                Err(kube::Error::Api(mut status)) if status.code == FORBIDDEN => {
                    status.message.push_str(". Check the name, or ask an administrator to add it to your team's role");
                    Err(kube::Error::Api(status))
                }
                response => response.map(Some),
            }
        };
        let json = with_timeout(get).await?;
        json.with_context(|| format!("rollout \"{name}\" not found. To list rollouts, run: kubectl clusterrollout get"))
    }

    /// Returns a stream with an item for the current state of the named rollout, and one for each change. The objects are
    /// not parsed, because they can be arbitrarily large.
    pub(crate) async fn watch_rollout(&self, name: &str) -> Result<RolloutChanges> {
        // RBAC applies `resourceNames` to a watch that selects one name.
        let parameters = WatchParams::default().fields(&format!("metadata.name={name}"));
        let request = Request::new(ClusterScopeRollout::url_path(&(), None)).watch_metadata(&parameters, "0")?;
        let events = with_timeout(self.client.request_events::<IgnoredAny>(request)).await?;
        Ok(events.map(|event| event.map(drop)).boxed())
    }

    /// Applies a merge patch to a rollout. The response is not parsed, because it can be arbitrarily large.
    pub(crate) async fn patch_rollout(&self, name: &str, patch: &Value) -> kube::Result<()> {
        let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        let request =
            Request::new(ClusterScopeRollout::url_path(&(), None)).patch(name, &parameters, &Patch::Merge(patch));
        self.client.request_text(request.map_err(kube::Error::BuildRequest)?).await.map(drop)
    }

    /// Returns true if the user has `verb` on the named rollout, or on all rollouts if `name` is `None`.
    pub async fn can(&self, verb: &str, name: Option<&str>) -> Result<bool> {
        self.can_on_resource(verb, "clusterscoperollouts", name).await
    }

    /// Returns up to 500 rollout names that the user may get through `resourceNames` rules, whether or not the rollouts
    /// exist.
    pub async fn gettable_rollout_names(&self) -> Result<BTreeSet<String>> {
        let rules = self.list_rules().await?.into_iter();
        let rules = rules.filter(|rule| covers(rule, "clusterscoperollouts") && rule_list_contains(&rule.verbs, "get"));
        let candidates: BTreeSet<String> = rules.flat_map(|rule| rule.resource_names.unwrap_or_default()).collect();
        // Verify each candidate. The rules include namespaced roles, which do not apply to cluster-scoped rollouts.
        let checks = candidates.into_iter().take(MAX_CHECKED_NAMES).map(|name| self.keep_if_gettable(name));
        let names: Vec<_> = stream::iter(checks.collect::<Vec<_>>()).buffered(CONCURRENCY).try_collect().await?;
        Ok(names.into_iter().flatten().collect())
    }

    async fn keep_if_gettable(&self, name: String) -> Result<Option<String>> {
        Ok(self.can("get", Some(&name)).await?.then_some(name))
    }

    /// Returns up to 500 scopes in which the user has one of `verbs`. A rule without `resourceNames` yields the name `*`.
    pub async fn granted_scopes(&self, verbs: &[&str]) -> Result<Scopes> {
        let mut candidates = BTreeSet::new();
        for rule in self.list_rules().await? {
            let Some(verb) = verbs.iter().find(|verb| rule_list_contains(&rule.verbs, verb)) else { continue };
            let names = rule.resource_names.clone().filter(|names| !names.is_empty());
            let names = names.unwrap_or_else(|| vec!["*".to_owned()]);
            for resource in [crds::NAMESPACES_RESOURCE, crds::KINDS_RESOURCE] {
                if covers(&rule, resource) {
                    candidates.extend(names.iter().map(|name| (name.clone(), resource, *verb)));
                }
            }
        }
        let mut scopes = Scopes::default();
        for (name, resource, verb) in candidates.into_iter().take(MAX_CHECKED_NAMES) {
            let granted = if resource == crds::KINDS_RESOURCE { &mut scopes.kinds } else { &mut scopes.namespaces };
            if !granted.contains(&name) && self.can_in_scope(verb, resource, &name).await? {
                granted.insert(name);
            }
        }
        Ok(scopes)
    }

    /// Returns the user's rules. They include those of namespaced roles, so each needs an access review.
    async fn list_rules(&self) -> Result<Vec<ResourceRule>> {
        let spec = SelfSubjectRulesReviewSpec { namespace: Some("default".to_owned()) };
        let request = SelfSubjectRulesReview { metadata: ObjectMeta::default(), spec, status: None };
        let reviews: Api<SelfSubjectRulesReview> = Api::all(self.client.clone());
        let review = with_timeout(reviews.create(&PostParams::default(), &request)).await?;
        Ok(review.status.map(|status| status.resource_rules).unwrap_or_default())
    }

    /// Returns true if the user has `verb` in all of these scopes (namespaces and cluster-scoped kinds). Returns false
    /// if there are none.
    pub async fn can_in_scopes(&self, verb: &str, scopes: &Scopes) -> Result<bool> {
        let checks = scopes.resources().map(|(resource, name)| self.can_in_scope(verb, resource, name));
        let results = futures::future::try_join_all(checks).await?;
        Ok(!results.is_empty() && results.into_iter().all(|allowed| allowed))
    }

    /// Returns true if the user has `verb` in one scope, given as a resource, such as `namespaces`, and a name.
    pub async fn can_in_scope(&self, verb: &str, resource: &str, name: &str) -> Result<bool> {
        self.can_on_resource(verb, resource, Some(name)).await
    }

    /// Returns true if the user may watch all actions, which shows those of other teams.
    pub(crate) async fn can_watch_actions(&self) -> Result<bool> {
        let review = || self.can_on_resource("watch", "rolloutactions", None);
        self.can_watch_actions.get_or_try_init(review).await.copied()
    }

    async fn can_on_resource(&self, verb: &str, resource: &str, name: Option<&str>) -> Result<bool> {
        let attributes = ResourceAttributes {
            group: Some(GROUP.to_owned()),
            resource: Some(resource.to_owned()),
            name: name.map(str::to_owned),
            verb: Some(verb.to_owned()),
            ..ResourceAttributes::default()
        };
        let resource_attributes = Some(attributes);
        self.review_access(SelfSubjectAccessReviewSpec {
            resource_attributes,
            ..SelfSubjectAccessReviewSpec::default()
        })
        .await
    }

    /// Returns true if the user may get a non-resource URL, such as `/metrics`.
    pub async fn can_get_path(&self, path: &str) -> Result<bool> {
        let attributes = NonResourceAttributes { path: Some(path.to_owned()), verb: Some("get".to_owned()) };
        let spec = SelfSubjectAccessReviewSpec {
            non_resource_attributes: Some(attributes),
            ..SelfSubjectAccessReviewSpec::default()
        };
        self.review_access(spec).await
    }

    async fn review_access(&self, spec: SelfSubjectAccessReviewSpec) -> Result<bool> {
        let request = SelfSubjectAccessReview { metadata: ObjectMeta::default(), spec, status: None };
        let reviews: Api<SelfSubjectAccessReview> = Api::all(self.client.clone());
        let review = with_timeout(reviews.create(&PostParams::default(), &request)).await?;
        Ok(review.status.is_some_and(|status| status.allowed))
    }

    /// Returns the username as authenticated by the API server.
    pub async fn username(&self) -> Result<String> {
        let reviews: Api<SelfSubjectReview> = Api::all(self.client.clone());
        let parameters = PostParams::default();
        let request = SelfSubjectReview::default();
        let review = with_timeout(reviews.create(&parameters, &request)).await?;
        let user = review.status.and_then(|status| status.user_info);
        user.and_then(|user| user.username).context("the API server returned no username")
    }
}

/// Parses the named rollout, unless it is too large.
pub fn parse_rollout(name: &str, json: &str) -> Result<ClusterScopeRollout> {
    ensure!(
        crds::parsed_size(json.as_bytes()) <= MAX_PARSED_BYTES,
        "rollout \"{name}\" is too large to read. Fix or delete it with kubectl. To see its status, run: {}",
        crds::command!("kubectl get csro {name} -o wide", name)
    );
    serde_json::from_str(json).with_context(|| format!("failed to parse rollout \"{name}\""))
}

/// Parses the named rollout to act on its run. If the rollout is too large to parse or unreadable, the result has only its
/// name, UID and status, and a spec with the same scopes.
pub fn parse_rollout_for_action(name: &str, json: &str) -> Result<ClusterScopeRollout> {
    parse_rollout(name, json).or_else(|_| outline(json)).with_context(|| format!("failed to parse rollout \"{name}\""))
}

/// Returns a rollout with the name, UID, status, pause and scopes of the one in `json`, without parsing the rest.
fn outline(json: &str) -> Result<ClusterScopeRollout> {
    #[derive(Deserialize)]
    struct Parts<'a> {
        metadata: Identity,
        #[serde(borrow)]
        spec: &'a RawValue,
        status: Option<ClusterScopeRolloutStatus>,
    }
    #[derive(Deserialize)]
    struct Identity {
        name: String,
        uid: String,
    }
    #[derive(Deserialize)]
    struct SpecOutline {
        #[serde(default)]
        paused: bool,
        artifact: Option<crds::Artifact>,
    }
    let Parts { metadata: Identity { name, uid }, spec, status } = serde_json::from_str(json)?;
    let manifests = ClusterScopeRolloutSpec::outlines_in_json(spec.get()).context("its objects are unreadable")?;
    let SpecOutline { artifact, paused } = serde_json::from_str(spec.get())?;
    let spec = json!({"manifests": manifests, "artifact": artifact, "paused": paused,
                      "rolloutStrategy": {"canary": {"steps": []}}});
    let metadata = ObjectMeta { name: Some(name), uid: Some(uid), ..ObjectMeta::default() };
    Ok(ClusterScopeRollout { metadata, spec: serde_json::from_value(spec)?, status })
}

/// Returns true if a rule names this resource of the project's API group.
fn covers(rule: &ResourceRule, resource: &str) -> bool {
    rule_list_contains(rule.api_groups.as_deref().unwrap_or_default(), GROUP)
        && rule_list_contains(rule.resources.as_deref().unwrap_or_default(), resource)
}

/// Returns true if a list in an RBAC rule contains `value` or the wildcard.
fn rule_list_contains(list: &[String], value: &str) -> bool {
    list.iter().any(|entry| entry == value || entry == "*")
}

/// Awaits an API request with a timeout. A rejection is returned with the server's own message.
pub async fn with_timeout<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T> {
    let response = tokio::time::timeout(TIMEOUT, request).await;
    match response.map_err(|_| anyhow!("the API server request timed out after {}s", TIMEOUT.as_secs()))? {
        Ok(response) => Ok(response),
        Err(kube::Error::Api(status)) if status.code == UNAUTHORIZED => {
            Err(UnauthenticatedError(status.message).into())
        }
        Err(kube::Error::Api(status)) => Err(anyhow!(status.message)),
        // The wrapper would repeat the message of its source.
        Err(kube::Error::Service(source)) => Err(anyhow!(source).context("unable to connect to the API server")),
        Err(error) => Err(anyhow::Error::from(error).context("unable to connect to the API server")),
    }
}

/// Awaits a conditional write with a timeout. Returns `None` on a conflict.
pub async fn write_unless_conflict<T>(request: impl Future<Output = kube::Result<T>>) -> Result<Option<T>> {
    let write = async {
        match request.await {
            Ok(response) => Ok(Some(response)),
            Err(kube::Error::Api(status)) if status.code == CONFLICT => Ok(None),
            Err(error) => Err(error),
        }
    };
    with_timeout(write).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outline_keeps_the_declared_scopes_of_an_artifact() {
        let artifact = json!({"url": "", "digest": "", "namespaces": ["shop"]});
        let json = json!({"metadata": {"name": "r", "uid": "u"}, "spec": {"artifact": artifact}}).to_string();
        assert_eq!(Scopes::from_spec(&outline(&json).unwrap().spec).to_string(), "namespaces shop");
    }

    #[tokio::test]
    async fn oversized_rollout_is_not_parsed_but_keeps_its_scopes_and_status() {
        let nested = vec![format!("{}0{}", r#"{"":"#.repeat(50), "}".repeat(50)); 5_000].join(",");
        let manifest = format!(r#"{{"kind": "ConfigMap", "metadata": {{"namespace": "shop"}}, "x": [{nested}]}}"#);
        let spec = format!(r#"{{"manifests": [{manifest}], "rolloutStrategy": {{"canary": {{"steps": []}}}}}}"#);
        let json = format!(r#"{{"metadata": {{"name": "r", "uid": "u"}}, "spec": {spec}, "status": {{"run": 3}}}}"#);
        let service = axum::routing::get(async move || json);
        let hub = HubClient::new(Client::new(service.with_state::<()>(()), "default"));
        assert!(hub.rollout("r").await.is_err());
        let rollout = hub.rollout_for_action("r").await.unwrap();
        assert_eq!(Scopes::from_spec(&rollout.spec).to_string(), "namespaces shop");
        assert_eq!((rollout.status.unwrap().run, rollout.spec.manifests[0].0.get("x")), (3, None));
    }
}
