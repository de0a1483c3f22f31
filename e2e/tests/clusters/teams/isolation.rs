//! Takes two teams with the roles of `examples/rbac.yaml` through every route of the API and every verb of kubectl.

use crds::Phase;
use e2e::kubectl::Output;
use e2e::playground::Playground;
use reqwest::{Client, StatusCode};
use serde_json::{Value, json};

use super::{assert_rejected, assert_succeeded, run_as};
use crate::common::routes::list_routes;
use crate::common::team::{SHOP, Team};
use crate::common::{
    EAST, apply, assert_contains_all, controllers, delete_and_withdraw, eventually, kubectl_on, member_kubectl, shared,
    wait_for_output, wait_for_reason, wait_for_run,
};

const PAY: Team = Team { account: "pay-team", namespace: "pay", rollout: "billing", names: "billing" };

impl Team {
    async fn kubectl(self, playground: &Playground, command: &str, input: &str) -> Output {
        run_as(&playground.kubectl(), &self.user(), &command.split(' ').collect::<Vec<_>>(), input).await
    }

    async fn plugin(self, playground: &Playground, command: &str) -> Output {
        run_as(&playground.plugin(), &self.user(), &command.split(' ').collect::<Vec<_>>(), "").await
    }
}

/// Returns the text that marks everything that belongs to a namespace.
fn marker(namespace: &str) -> String {
    format!("secret-of-{namespace}")
}

/// Returns a rollout with a `ConfigMap` in each namespace. The marker of the first one is also in its version,
/// which the status of a rollout shows to all who may read it.
fn rollout(name: &str, namespaces: &[&str], version: u32) -> Value {
    let config_map = |namespace: &&str| {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": namespace, "name": format!("isolated-{name}")},
               "data": {"key": format!("{}-{version}", marker(namespace))}})
    };
    let version = format!("{}-{version}", marker(namespaces[0]));
    let strategy = json!({"minReadySeconds": 0, "canary": {"steps": [{"setWeight": 100}], "soak": 0}});
    json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout",
           "metadata": {"name": name, "labels": {"of": namespaces[0]}, "annotations": {crds::VERSION_ANNOTATION: version}},
           "spec": {"targetClusters": [EAST], "rolloutStrategy": strategy,
                    "manifests": namespaces.iter().map(config_map).collect::<Vec<_>>()}})
}

/// A run that has succeeded.
struct Run {
    object: Value,
    revision: String,
    number: i64,
}

impl Run {
    async fn wait(playground: &Playground, name: &str, number: i64) -> Self {
        let revision = wait_for_run(playground, name, number, Phase::Succeeded).await.revision.unwrap().to_string();
        let object = playground.kubectl().ok(&["get", "csro", name, "-o", "json"]).await.unwrap();
        Self { object: serde_json::from_str(&object).unwrap(), revision, number }
    }

    fn metadata(&self, field: &str) -> &str {
        self.object["metadata"][field].as_str().unwrap()
    }

    /// Returns the paths of a route for this run.
    fn paths(&self, route: &str) -> Vec<String> {
        let path = route.replace("{name}", self.metadata("name")).replace("{uid}", self.metadata("uid"));
        let path = path.replace("{run}", &self.number.to_string()).replace("{revision}", &self.revision);
        let path = path.replace("{cluster}", EAST).replace("{kind}", "measurements");
        assert!(!path.contains('{'), "add a value for the placeholder in {route}");
        let queries = [String::new(), format!("?rollout={}", self.metadata("name")), "?search=secret".to_owned()];
        queries.map(|query| format!("{path}{query}")).into()
    }

    /// Returns request bodies that ask about this run, and contain no marker themselves.
    fn bodies(&self, namespace: &str) -> [Value; 3] {
        let mut planned = rollout(self.metadata("name"), &[namespace], 9);
        planned["metadata"]["uid"] = self.metadata("uid").into();
        let name = self.metadata("name");
        [
            json!({"rollout": planned, "diff": true}),
            json!({"rollout": name, "button": "Undo", "run": self.number, "step": 1, "revision": self.revision}),
            json!({"rollouts": [name]}),
        ]
    }
}

#[test]
fn rule_44_teams_see_only_their_own() {
    shared::ONE.run(async |playground| {
        let hub = playground.kubectl();
        let roles = format!("{}---\n{}", SHOP.roles(), PAY.roles());
        hub.ok_with_input(&["apply", "-f", "-"], &roles).await.unwrap();
        let namespace = "{apiVersion: v1, kind: Namespace, metadata: {name: pay}}";
        member_kubectl(playground, EAST).apply_server_side(namespace).await.unwrap();

        // An administrator has used the name of a team's rollout for another team.
        apply(playground, &rollout(SHOP.rollout, &["pay"], 0).to_string()).await;
        let deleted = Run::wait(playground, SHOP.rollout, 1).await;
        delete_and_withdraw(playground, SHOP.rollout).await;
        let (of_shop, mut of_pay, shared) =
            tokio::join!(release_twice(playground, SHOP), release_twice(playground, PAY), drop_namespace(playground));
        let own_reads = send_all(playground, PAY, &of_pay).await;
        assert!(own_reads.iter().filter(|(_, body)| body.contains(&marker("pay"))).count() > 10, "{own_reads:?}");
        of_pay.extend([deleted, shared]);
        for (team, other, runs) in [(SHOP, PAY, &of_pay), (PAY, SHOP, &of_shop)] {
            for (request, body) in send_all(playground, team, runs).await {
                let names_other = body.contains(other.rollout) && !request.contains(other.rollout);
                assert!(!body.contains(&marker(other.namespace)) && !names_other, "{request}: {body}");
            }
            check_verbs(playground, team, other).await;
            check_plugin(playground, team, other).await;
            check_replay(playground, team, other).await;
        }
        check_rollback_of_shared_rollout(playground).await;

        delete_and_withdraw(playground, "--all").await;
        hub.ok_with_input(&["delete", "--ignore-not-found", "-f", "-"], &roles).await.unwrap();
        for (namespace, name) in
            [("shop", "checkout"), ("shop", "cart"), ("pay", "checkout"), ("pay", "cart"), ("pay", "billing")]
        {
            kubectl_on(
                playground,
                EAST,
                &["-n", namespace, "delete", "cm", &format!("isolated-{name}"), "--ignore-not-found"],
            )
            .await;
        }
    });
}

async fn release_twice(playground: &Playground, team: Team) -> Vec<Run> {
    let mut runs = Vec::new();
    for version in [1, 2] {
        let text = rollout(team.rollout, &[team.namespace], version).to_string();
        assert_succeeded(&team.kubectl(playground, "apply -f -", &text).await);
        runs.push(Run::wait(playground, team.rollout, version.into()).await);
    }
    runs
}

/// Lets an administrator release `cart` to both namespaces, and then only to `shop`. Returns the first run.
async fn drop_namespace(playground: &Playground) -> Run {
    apply(playground, &rollout("cart", &["shop", "pay"], 1).to_string()).await;
    let first = Run::wait(playground, "cart", 1).await;
    let mut second = rollout("cart", &["shop"], 2);
    second["spec"]["rolloutStrategy"]["canary"]["steps"][0]["approval"] = "Required".into();
    apply(playground, &second.to_string()).await;
    wait_for_reason(playground, "cart", "Approval").await;
    // Until the run has succeeded, its failure would restore the object in `pay`.
    assert_rejected(&SHOP.plugin(playground, "abort cart --reason mine").await, "on namespaces pay");
    assert_rejected(&SHOP.plugin(playground, "pause cart").await, "on namespaces pay");
    for (request, body) in
        send_all(playground, SHOP, &[Run { number: 2, revision: first.revision.clone(), object: first.object.clone() }])
            .await
    {
        let is_payload =
            body.contains(&format!(r#""key":"{}"#, marker("pay"))) || body.contains(&format!("key: {}", marker("pay")));
        assert!(!is_payload, "{request}: {body}");
    }
    playground.plugin().ok(&["approve", "cart"]).await.unwrap();
    Run::wait(playground, "cart", 2).await;
    first
}

/// Sends requests about the runs to every route as a team, and returns each request with the body of its response.
async fn send_all(playground: &Playground, team: Team, runs: &[Run]) -> Vec<(String, String)> {
    let token = team.token(playground).await;
    let (client, url) = (Client::new(), controllers::dashboard_url(playground));
    let mut requests = std::collections::BTreeSet::new();
    for route in list_routes().iter().filter(|route| route.starts_with("/api/")) {
        for run in runs {
            let paths = run.paths(route);
            requests.extend(run.bodies(team.namespace).map(|body| (paths[0].clone(), body.to_string())));
            requests.extend(paths.into_iter().map(|path| (path, String::new())));
        }
    }
    let mut responses = Vec::new();
    for (path, body) in requests {
        let text = eventually("a response within the rate limit", || async {
            let request = match body.as_str() {
                "" => client.get(format!("{url}{path}")),
                _ => client.post(format!("{url}{path}")).header("content-type", "application/json").body(body.clone()),
            };
            let response = request.header("x-rollout-page", "1").bearer_auth(token.trim()).send().await?;
            let status = response.status();
            assert_ne!(status, StatusCode::UNAUTHORIZED, "{path}");
            let text = response.text().await?;
            // Test notifications are limited to a few in minutes.
            Ok(if status == StatusCode::TOO_MANY_REQUESTS && !path.ends_with("test") { Err(text) } else { Ok(text) })
        });
        let text = text.await;
        responses.push((format!("{path} {body}"), text));
    }
    responses
}

/// A replay through the controller reads only the series of the team's namespace.
async fn check_replay(playground: &Playground, team: Team, other: Team) {
    let token = team.token(playground).await;
    let url = format!("{}/api/v1/replay", controllers::dashboard_url(playground));
    let client = Client::new();
    for (namespace, is_allowed) in [(team.namespace, true), (other.namespace, false)] {
        let body = json!({"source": "none", "query": format!("up{{namespace=\"{namespace}\"}}"), "atMillis": 0});
        let describe = client.get(format!("{url}/source?name=none&namespace={namespace}"));
        for request in [describe, client.post(format!("{url}/query")).json(&body)] {
            let status = request.bearer_auth(token.trim()).send().await.unwrap().status();
            // The source is looked up only for a caller who may read the namespace.
            assert_eq!(status, if is_allowed { StatusCode::NOT_FOUND } else { StatusCode::FORBIDDEN }, "{namespace}");
        }
    }
}

/// Checks every verb that the API server lists for the project's resources, and the commands that return an object.
async fn check_verbs(playground: &Playground, team: Team, other: Team) {
    let hub = playground.kubectl();
    let discovery = hub.ok(&["get", "--raw", "/apis/rollout.example.com/v1alpha1"]).await.unwrap();
    let discovery: Value = serde_json::from_str(&discovery).unwrap();
    let mut reviews = Vec::new();
    for resource in discovery["resources"].as_array().unwrap() {
        let name = resource["name"].as_str().unwrap();
        let (resource_name, subresource) = name.split_once('/').unwrap_or((name, ""));
        for verb in resource["verbs"].as_array().unwrap() {
            reviews.extend(["", other.rollout].map(|name| {
                let attributes = json!({"group": crds::GROUP, "resource": resource_name, "subresource": subresource, "verb": verb, "name": name});
                json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview",
                       "spec": {"user": team.user(), "groups": ["system:authenticated"], "resourceAttributes": attributes}})
            }));
        }
    }
    let list = json!({"apiVersion": "v1", "kind": "List", "items": reviews}).to_string();
    let format =
        r#"-o=jsonpath={.status.allowed} {.spec.resourceAttributes.verb} {.spec.resourceAttributes.resource}{"\n"}"#;
    let answers = hub.ok_with_input(&["create", "--validate=false", "-f", "-", format], &list).await.unwrap();
    assert_eq!(answers.lines().count(), reviews.len());
    for allowed in answers.lines().filter_map(|line| line.strip_prefix("true ")) {
        let is_expected = match allowed.split_once(' ').unwrap() {
            ("create", resource) => ["clusterscoperollouts", "rolloutactions"].contains(&resource),
            ("get" | "list" | "watch", resource) => {
                ["rolloutanalysistemplates", "rolloutpolicies", "rolloutstrategies"].contains(&resource)
            }
            _ => false,
        };
        assert!(is_expected, "the team may {allowed}");
    }
    let taken = rollout("unlisted", &[team.namespace], 1).to_string();
    assert_rejected(&team.kubectl(playground, "create -f -", &taken).await, "requires verb get on that name");
    let own_objects = rollout(other.rollout, &[team.namespace], 1).to_string();
    for command in [
        "get csro -o yaml",
        "describe csro NAME",
        "get csro NAME --watch",
        "get events -n default",
        r#"patch csro NAME --dry-run=server --type json -p [{"op":"copy","from":"/spec/manifests/0/data/key","path":"/spec/paused"}]"#,
        "apply --server-side --dry-run=server -o yaml -f -",
        "delete csro NAME --dry-run=server",
    ] {
        let output = team.kubectl(playground, &command.replace("NAME", other.rollout), &own_objects).await;
        assert_rejected(&output, "orbidden");
        assert!(!format!("{output:?}").contains(&marker(other.namespace)), "{command}: {output:?}");
    }
}

/// The commands that list rollouts or wait for an action work without permission to read those of others.
async fn check_plugin(playground: &Playground, team: Team, other: Team) {
    let listed = team.plugin(playground, "get").await;
    assert!(listed.stdout.contains(team.rollout) && !listed.stdout.contains(other.rollout), "{listed:?}");
    let selected = team.plugin(playground, &format!("get -o name -l of={}", other.namespace)).await;
    assert!(selected.success && selected.stdout.is_empty(), "{selected:?}");
    assert_succeeded(&team.plugin(playground, &format!("wait {} --timeout 60s", team.rollout)).await);
    if team.namespace == "pay" {
        let rollback = team.plugin(playground, "rollback -l of=pay --reason incident --yes").await;
        assert!(rollback.success && rollback.stdout.contains("pplied"), "{rollback:?}");
        wait_for_run(playground, team.rollout, 2, Phase::RolledBack).await;
        let fix = rollout(team.rollout, &[team.namespace], 3).to_string();
        assert_succeeded(&team.kubectl(playground, "apply -f -", &fix).await);
        Run::wait(playground, team.rollout, 3).await;
        let repeated = team.plugin(playground, "rollback -l of=pay --reason incident --yes").await;
        assert!(!repeated.success && format!("{repeated:?}").contains("may be the fix"), "{repeated:?}");
    }
}

/// The rollback of `cart` restores an object in `pay`, although its spec has none there.
async fn check_rollback_of_shared_rollout(playground: &Playground) {
    let member = member_kubectl(playground, EAST);
    let get =
        ["-n", "pay", "get", "cm", "--field-selector=metadata.name=isolated-cart", "-o=jsonpath={.items[*].data.key}"];
    wait_for_output(&member, &get, "").await;
    assert_rejected(&SHOP.plugin(playground, "rollback cart --reason mine").await, "on namespaces pay");

    let run = Run::wait(playground, "cart", 2).await;
    let spec = json!({"rollout": {"name": "cart", "uid": run.metadata("uid")}, "run": 2, "step": 1, "revision": run.revision,
                      "action": "Rollback", "user": SHOP.user(), "reason": "mine", "scopes": {"namespaces": ["shop"]}});
    let action = json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "RolloutAction", "metadata": {"name": "narrow"}, "spec": spec});
    assert_succeeded(&SHOP.kubectl(playground, "create -f -", &action.to_string()).await);
    let hub = playground.kubectl();
    wait_for_output(&hub, &["get", "rolloutaction", "narrow", "-o=jsonpath={.status.outcome}"], "Rejected").await;
    assert_contains_all(&hub.ok(&["get", "rolloutaction", "narrow", "-o=yaml"]).await.unwrap(), &["pay"]);
    assert_eq!(member.ok(&get).await.unwrap(), "");

    playground.plugin().ok(&["rollback", "cart", "--reason", "both"]).await.unwrap();
    wait_for_output(&member, &get, &format!("{}-1", marker("pay"))).await;
}
