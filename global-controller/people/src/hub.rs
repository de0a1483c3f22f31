//! The hub's API server, as a person reaches it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use crds::{ClusterScopeRollout, GROUP, Places, RolloutAction};
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::authorization::v1::{
    NonResourceAttributes, ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
    SelfSubjectRulesReview, SelfSubjectRulesReviewSpec,
};
use kube::api::{ListParams, ObjectList, ObjectMeta, PostParams, Request};
use kube::{Api, Client, Resource as _};
use serde_json::value::RawValue;

/// Deadline of one answer of the hub.
const DEADLINE: Duration = Duration::from_secs(15);

/// Rollouts that are asked about by name for one person: each costs the hub a question.
const MAX_NAMES: usize = 100;

/// The API server's code for an object that was written in between.
const CONFLICT: u16 = 409;
const UNAUTHORIZED: u16 = 401;

/// The API server's answer to credentials that are wrong, have ended or were revoked, in its own words.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnknownUser(String);

/// The hub's API server, with the rights of one person.
#[derive(Clone)]
pub struct Hub {
    client: Client,
}

impl Hub {
    /// The hub, with the rights that the client has.
    pub fn new(client: Client) -> Self {
        Self { client }
    }

    /// A client with the user's own rights.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// All rollouts.
    pub fn rollouts(&self) -> Api<ClusterScopeRollout> {
        Api::all(self.client.clone())
    }

    /// One page of the rollouts, each as it is: one of them that can't be read must not hide the others.
    pub async fn page(&self, parameters: &ListParams) -> Result<ObjectList<Box<RawValue>>> {
        let request = Request::new(ClusterScopeRollout::url_path(&(), None)).list(parameters)?;
        answer(self.client.request(request)).await
    }

    /// All actions.
    pub fn actions(&self) -> Api<RolloutAction> {
        Api::all(self.client.clone())
    }

    /// The rollout of this name.
    pub async fn rollout(&self, name: &str) -> Result<ClusterScopeRollout> {
        let found = answer(self.rollouts().get_opt(name)).await?;
        found.with_context(|| format!("there is no rollout \"{name}\": see kubectl clusterrollout get"))
    }

    /// True if the user has this verb on a rollout, or without a name on all of them.
    pub async fn may(&self, verb: &str, name: Option<&str>) -> Result<bool> {
        self.may_on(verb, "clusterscoperollouts", name).await
    }

    /// The rollouts that a role lets the user get by name (`resourceNames`), whether they exist or not: the first 100.
    pub async fn gettable_by_name(&self) -> Result<BTreeSet<String>> {
        let spec = SelfSubjectRulesReviewSpec { namespace: Some("default".to_owned()) };
        let question = SelfSubjectRulesReview { metadata: ObjectMeta::default(), spec, status: None };
        let reviews: Api<SelfSubjectRulesReview> = Api::all(self.client.clone());
        let review = answer(reviews.create(&PostParams::default(), &question)).await?;
        let mut named = BTreeSet::new();
        for rule in review.status.map(|status| status.resource_rules).unwrap_or_default() {
            let (groups, resources) = (rule.api_groups.unwrap_or_default(), rule.resources.unwrap_or_default());
            if covers(&rule.verbs, "get") && covers(&groups, GROUP) && covers(&resources, "clusterscoperollouts") {
                named.extend(rule.resource_names.unwrap_or_default());
            }
        }
        // The rules are only candidates: they include those of the namespace, which don't count for rollouts.
        let mut gettable = BTreeSet::new();
        for name in named.into_iter().take(MAX_NAMES) {
            if self.may("get", Some(&name)).await? {
                gettable.insert(name);
            }
        }
        Ok(gettable)
    }

    /// True if the user has this verb in all of these places.
    pub async fn may_in(&self, verb: &str, places: &Places) -> Result<bool> {
        let questions = places.resources().map(|place| self.may_at(verb, place));
        let answers = futures::future::try_join_all(questions).await?;
        Ok(!answers.is_empty() && answers.into_iter().all(|allowed| allowed))
    }

    /// True if the user has this verb at one place: a resource, such as `namespaces`, and a name.
    pub async fn may_at(&self, verb: &str, (resource, name): (&str, &str)) -> Result<bool> {
        self.may_on(verb, resource, Some(name)).await
    }

    async fn may_on(&self, verb: &str, resource: &str, name: Option<&str>) -> Result<bool> {
        let attributes = ResourceAttributes {
            group: Some(GROUP.to_owned()),
            resource: Some(resource.to_owned()),
            name: name.map(str::to_owned),
            verb: Some(verb.to_owned()),
            ..ResourceAttributes::default()
        };
        let resource_attributes = Some(attributes);
        self.ask(SelfSubjectAccessReviewSpec { resource_attributes, ..SelfSubjectAccessReviewSpec::default() }).await
    }

    /// True if the user may read what is at this path, such as /metrics.
    pub async fn may_read(&self, path: &str) -> Result<bool> {
        let attributes = NonResourceAttributes { path: Some(path.to_owned()), verb: Some("get".to_owned()) };
        let spec = SelfSubjectAccessReviewSpec {
            non_resource_attributes: Some(attributes),
            ..SelfSubjectAccessReviewSpec::default()
        };
        self.ask(spec).await
    }

    async fn ask(&self, spec: SelfSubjectAccessReviewSpec) -> Result<bool> {
        let question = SelfSubjectAccessReview { metadata: ObjectMeta::default(), spec, status: None };
        let reviews: Api<SelfSubjectAccessReview> = Api::all(self.client.clone());
        let review = answer(reviews.create(&PostParams::default(), &question)).await?;
        Ok(review.status.is_some_and(|status| status.allowed))
    }

    /// The user's name, as the API server knows it.
    pub async fn who(&self) -> Result<String> {
        let reviews: Api<SelfSubjectReview> = Api::all(self.client.clone());
        let (parameters, question) = (PostParams::default(), SelfSubjectReview::default());
        let review = answer(reviews.create(&parameters, &question)).await?;
        let user = review.status.and_then(|status| status.user_info);
        user.and_then(|user| user.username).context("the API server does not say who you are")
    }
}

/// True if a list of an RBAC rule has a word, or stands for all.
fn covers(list: &[String], word: &str) -> bool {
    list.iter().any(|one| one == word || one == "*")
}

/// Waits for an answer of the API server; what it refuses is said in its own words.
pub async fn answer<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T> {
    let answer = tokio::time::timeout(DEADLINE, request).await;
    match answer.map_err(|_| anyhow!("the API server did not answer within {} s", DEADLINE.as_secs()))? {
        Ok(answer) => Ok(answer),
        Err(kube::Error::Api(status)) if status.code == UNAUTHORIZED => Err(UnknownUser(status.message).into()),
        Err(kube::Error::Api(status)) => Err(anyhow!(status.message)),
        Err(error) => Err(anyhow::Error::from(error).context("failed to ask the API server")),
    }
}

/// Waits for the answer to a write under a condition; none when the object was written in between.
pub async fn answer_unless_conflict<T>(request: impl Future<Output = kube::Result<T>>) -> Result<Option<T>> {
    let unless = async {
        match request.await {
            Ok(answer) => Ok(Some(answer)),
            Err(kube::Error::Api(status)) if status.code == CONFLICT => Ok(None),
            Err(error) => Err(error),
        }
    };
    answer(unless).await
}
