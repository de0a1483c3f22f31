use axum::body::Body;
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{ConfigMap, EphemeralContainer, Event, Node, Pod, Volume};
use kube::api::{ListParams, WatchEvent, WatchParams};
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::*;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{Error, call};
use crate::testing::fake_api_server::{fake_api_server, json_bomb, oversized_body};

fn config_map(name: &str, unknown_field: &str) -> String {
    format!(r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"{name}"}},"x":{unknown_field}}}"#)
}

fn config_maps(client: &Client) -> Api<ConfigMap> {
    Api::default_namespaced(client.clone())
}

fn exceeded<T>(result: &Result<T, Error>) -> Option<LimitError> {
    if let Err(Error::TooLarge { source, .. }) = result { Some(*source) } else { None }
}

async fn get(client: &Client) -> Result<ConfigMap, Error> {
    call("read", config_maps(client).get("a")).await
}

#[tokio::test]
async fn fake_api_server_cannot_send_a_long_or_expensive_response() {
    let empty_structs = format!("[{}]", vec!["{ }"; 100_000].join(" , "));
    let raw_value = r#"{"$serde_json::private::RawValue":"1"}"#.to_owned();
    let long = fake_api_server(|_| (200, oversized_body()));
    assert_eq!(exceeded(&get(&long).await), Some(LimitError::Length));
    for field in [json_bomb(), empty_structs, raw_value] {
        let client = fake_api_server(move |_| (200, config_map("a", &field).into()));
        let budget = Budget::new(256 * MIB);
        assert_eq!(exceeded(&budget.enter(get(&client)).await), Some(LimitError::ParsedSize));
        assert!(budget.violation().unwrap().contains("/configmaps/a"));
    }
    assert!(parse_embedded::<Value>(&json_bomb()).is_err());
}

#[tokio::test]
async fn no_payload_makes_an_assignment_too_large() {
    for element in ["{}", r#"{"":0}"#, r#"{"":{"":{"":{"":[{}]}}}}"#] {
        let payload = vec![element; 192 * 1024 / (element.len() + 1)].join(",");
        let client = fake_api_server(move |_| (200, config_map("a", &format!("[{payload}]")).into()));
        call("read", Api::<crds::RolloutAssignment>::all(client).get_metadata("a")).await.unwrap();
    }
}

#[test]
fn struct_estimate_covers_the_largest_listed_types() {
    let pods = [size_of::<Pod>(), size_of::<Volume>(), size_of::<EphemeralContainer>()];
    let apps = [size_of::<Deployment>(), size_of::<StatefulSet>(), size_of::<DaemonSet>(), size_of::<ReplicaSet>()];
    let others = [size_of::<Job>(), size_of::<CronJob>(), size_of::<Node>(), size_of::<Event>()];
    let sizes = [&pods[..], &apps, &others].concat();
    assert!(sizes.iter().all(|size| *size <= layer::STRUCT_BYTES), "{sizes:?}");
}

#[tokio::test]
async fn long_error_from_fake_api_server_is_cut_and_keeps_its_code() {
    let error = get(&fake_api_server(|_| (403, oversized_body()))).await.unwrap_err();
    assert!(error.is_forbidden() && error.to_string().len() < MIB);
}

#[tokio::test]
async fn watch_on_fake_api_server_drops_expensive_event_and_ends_at_long_line() {
    let client = fake_api_server(|_| {
        let event = |name, field: &str| format!("{{\"type\":\"ADDED\",\"object\":{}}}\n", config_map(name, field));
        let lines = [event("a", "0"), event("bomb", &json_bomb()), event("b", "0")].concat().into_bytes();
        let chunks: Vec<_> = lines.chunks(999).map(|chunk| Ok(chunk.to_vec().into())).collect();
        (200, Body::from_stream(futures::stream::iter(chunks).chain(oversized_body().into_data_stream())))
    });
    let events = config_maps(&client).watch(&WatchParams::default(), "0").await.unwrap();
    let name =
        |event| if let Ok(WatchEvent::<ConfigMap>::Added(object)) = event { Some(object.name_any()) } else { None };
    assert_eq!(events.map(name).collect::<Vec<_>>().await, [Some("a".to_owned()), Some("b".to_owned()), None]);
}

#[tokio::test]
async fn concurrent_operations_on_one_fake_api_server_share_its_budget() {
    let client = fake_api_server(|_| (200, config_map("a", &format!("\"{}\"", "a".repeat(MIB))).into()));
    let budget = Budget::new(8 * MIB);
    let other_budget = Budget::new(8 * MIB);
    let nested = hold_responses_in(&budget, async {
        get(&client).await.unwrap();
        let task_client = client.clone();
        let same_member = tokio::spawn(hold_responses(async move { get(&task_client).await })).await.unwrap();
        (same_member, hold_responses_in(&other_budget, get(&client)).await)
    });
    let (same_member, other_member) = nested.await;
    assert_eq!(exceeded(&same_member), Some(LimitError::Budget(6 * MIB)));
    assert!(other_member.is_ok() && other_budget.violation().is_none());
    assert!(hold_responses_in(&budget, get(&client)).await.is_ok(), "a finished operation returns its memory");
}

async fn hold_responses_in<T>(budget: &Arc<Budget>, work: impl Future<Output = T>) -> T {
    budget.enter(async { hold_responses(work).await }).await
}

#[tokio::test]
async fn operation_without_a_budget_cannot_accumulate_responses() {
    let client = fake_api_server(|_| (200, config_map("a", &format!("[{}]", vec!["{}"; 10_000].join(","))).into()));
    let read_all = futures::future::try_join_all((0..10).map(|_| get(&client)));
    assert_eq!(exceeded(&hold_responses(read_all).await), Some(LimitError::Scope));
    assert!(hold_responses(get(&client)).await.is_ok(), "other operations are unaffected");
}

#[tokio::test]
async fn endless_list_from_fake_api_server_fails() {
    let api = config_maps(&fake_api_server(|request| (200, request.page(usize::MAX, |_| config_map("a", "0")))));
    let summaries = list_mapped("list", &api, ListParams::default(), OnOversized::Skip, |_| Some("a".repeat(MIB / 8)));
    assert!(matches!(
        exceeded(&hold_responses_in(&Budget::new(32 * MIB), summaries).await),
        Some(LimitError::Budget(_))
    ));

    let api = config_maps(&fake_api_server(|_| (200, r#"{"metadata":{"continue":"1"},"items":[]}"#.into())));
    let nothing = list_mapped("list", &api, ListParams::default(), OnOversized::Skip, |_| None::<()>);
    assert_eq!(exceeded(&nothing.await), Some(LimitError::Pages));
    let budget = Budget::new(256 * MIB);
    assert!(budget.enter(watcher(api, watcher::Config::default()).try_collect::<Vec<_>>()).await.is_err());
    assert!(budget.violation().is_some());
}

#[tokio::test]
async fn oversized_object_on_fake_api_server_does_not_hide_the_rest_of_a_list() {
    let api = config_maps(&fake_api_server(|request| {
        let is_bomb = |index| index == 7 && !request.is_metadata_only();
        let field = |index| if is_bomb(index) { json_bomb() } else { "0".to_owned() };
        (200, request.page(300, |index| config_map(&index.to_string(), &field(index))))
    }));
    let list = |oversized| list_mapped("list", &api, ListParams::default(), oversized, |item| item.metadata.name);
    let expected: Vec<String> = (0..300).filter(|index| *index != 7).map(|index| index.to_string()).collect();
    assert_eq!(list(OnOversized::Skip).await.unwrap(), expected);
    assert_eq!(exceeded(&list(OnOversized::Fail).await), Some(LimitError::ParsedSize));
}

#[tokio::test]
async fn large_cluster_on_fake_api_server_is_within_the_limits() {
    let budget = Budget::new(256 * MIB);
    // 5,000 pods that are so large that a full page exceeds the limit for a response.
    let variables = vec![json!({"name": "NAME", "value": "value"}); 150];
    let pod =
        json!({"metadata": {"name": "a"}, "spec": {"containers": [{"name": "app", "env": variables}]}}).to_string();
    let pods: Api<Pod> = Api::all(fake_api_server(move |request| (200, request.page(5_000, |_| pod.clone()))));
    let names = list_mapped("list", &pods, ListParams::default(), OnOversized::Fail, |pod| pod.metadata.name);
    assert_eq!(hold_responses_in(&budget, names).await.unwrap().len(), 5_000);
    // A schema of the largest size that etcd stores.
    let property = |index| (format!("field{index}"), json!({"type": "string", "description": "The field."}));
    let schema = Value::Object((0..26_000).map(property).collect()).to_string();
    assert!(schema.len() > 1_400_000);
    let client = fake_api_server(move |_| (200, config_map("a", &schema).into()));
    hold_responses_in(&budget, get(&client)).await.unwrap();
    assert_eq!(budget.violation(), None);
}

#[tokio::test]
async fn packed_steps_count_as_text_until_the_operation_ends() {
    let response = config_map("a", &format!("[{}0]", "0,".repeat(4_000)));
    let length = response.len();
    let budget = Budget::new(MIB);
    let client = fake_api_server(move |_| (200, response.clone().into()));
    let operation = async {
        let mut steps = 0;
        while hold_packed(get(&client)).await.is_ok() {
            steps += 1;
            assert_eq!(budget.used.load(Ordering::Relaxed), steps * length);
        }
        assert!(steps > 10, "only two parsed responses would fit");
    };
    budget.enter(async { hold_responses(operation).await }).await;
    assert_eq!(budget.used.load(Ordering::Relaxed), 0);
}
