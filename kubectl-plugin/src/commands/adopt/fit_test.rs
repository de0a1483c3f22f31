use crds::RequestMetrics::{Absent, Found, Unknown};
use crds::{PlannedMeasurement, WaitingOnStatus, WorkloadKind};

use super::super::live::LiveWorkload;
use super::super::strategy::check_stages;
use super::*;

const BOTH: &[&str] = &["prod", "staging"];

/// A workload's name, clusters and metrics. `agent` is a `DaemonSet`, and only its agent knows that `disk` has no pod canary.
type Case<'a> = (&'a str, &'a [&'a str], RequestMetrics);

fn members() -> Vec<MemberCluster> {
    let member = |name| json!({"metadata": {"name": name, "labels": {"env": name}}, "spec": {}});
    BOTH.iter().map(|name| serde_json::from_value(member(name)).unwrap()).collect()
}

fn strategy() -> Value {
    let steps = json!([{"setWeight": 10, "pods": 1, "pause": "5m"}, {"setWeight": 10, "pause": "5m"}]);
    let stage = |name| json!({"name": name, "clusterSelector": {"matchLabels": {"env": name}}, "steps": steps});
    json!({"stages": [stage("staging"), stage("prod")]})
}

fn key(name: &str) -> WorkloadKey {
    (name.to_owned(), if name == "agent" { WorkloadKind::DaemonSet } else { WorkloadKind::Deployment })
}

fn answer(cases: &[Case<'_>], spec: &Value) -> PlanResponse {
    let (name, clusters, request_metrics) = *cases.iter().find(|case| spec["workload"]["name"] == case.0).unwrap();
    assert_eq!(spec["workload"]["images"]["app"], NEXT_IMAGE);
    assert_eq!(spec["targetClusters"], if clusters == BOTH { Value::Null } else { json!(clusters) });
    let mut plan = PlanResponse::default();
    if spec["analysis"].is_null() {
        let fix = (request_metrics != Found).then(|| "Check".to_owned());
        plan.measurements.push(PlannedMeasurement {
            workload: name.into(),
            summary: String::new(),
            fix,
            request_metrics,
        });
    }
    if name == "disk" && spec["rolloutStrategy"].is_null() {
        plan.needs_action = Some(WaitingOnStatus::new(Reason::PodCanaryUnsupported, "mounts a claim".to_owned()));
    }
    if name == "denied" {
        plan.needs_action = Some(WaitingOnStatus::new(Reason::Rejected, "not allowed".to_owned()));
    }
    plan
}

/// Fits the first workload.
async fn fit_with(cases: &[Case<'_>], plan: impl AsyncFn(&str, Value) -> Result<PlanResponse>) -> Fit {
    let mut workloads = BTreeMap::<WorkloadKey, Copies>::new();
    for (name, clusters, _) in cases {
        let template = json!({"spec": {"containers": [{"name": "app", "image": "app:v1"}]}});
        let object = json!({"kind": key(name).1, "metadata": {"name": name}, "spec": {"template": template}});
        let copies =
            clusters.iter().map(|cluster| ((*cluster).to_owned(), LiveWorkload::parse(object.clone()).unwrap()));
        workloads.insert(key(name), copies.collect());
    }
    let name = cases[0].0;
    let adoption = Adoption {
        name: name.to_owned(),
        workload: json!({"name": name, "images": {"app": "app:v1"}}),
        is_managed: false,
        warnings: Vec::new(),
    };
    let mut fitter = Fitter {
        namespace: "shop",
        shared: &json!({"strategyRef": {"name": "shop"}, "clusterSelector": {}}),
        strategy: &strategy(),
        members: &members(),
        workloads: &workloads,
        plan,
        is_measured: BTreeMap::new(),
    };
    fitter.fit(&key(name), &workloads[&key(name)], &adoption).await
}

async fn fit(cases: &[Case<'_>]) -> Fit {
    fit_with(cases, async |_: &str, spec: Value| Ok(answer(cases, &spec))).await
}

#[tokio::test]
async fn ordinary_workload_shares_the_strategy() {
    let fit = fit(&[("web", BOTH, Found)]).await;
    assert!(fit.warnings.is_empty() && fit.hold.is_none(), "{fit:?}");
    assert!(fit.spec["strategyRef"].is_object() && fit.spec["analysis"].is_null());
    assert_eq!(fit.spec["workload"]["images"]["app"], "app:v1");
}

#[tokio::test]
async fn stage_without_the_workload_becomes_optional() {
    for (cluster, expected) in [("prod", [true, false]), ("staging", [false, true])] {
        let fit = fit(&[("web", &[cluster], Found)]).await;
        assert_eq!([0, 1].map(|index| fit.spec["rolloutStrategy"]["stages"][index]["optional"] == true), expected);
        assert!(fit.spec["strategyRef"].is_null() && fit.spec["targetClusters"].is_null(), "{fit:?}");
        assert_eq!((fit.warnings.len(), fit.hold), (1, None));
    }
    assert!(check_stages(&strategy(), &members()).is_ok());
    assert!(check_stages(&strategy(), &members()[..1]).is_err());
}

#[tokio::test]
async fn timer_only_needs_measured_neighbors_and_an_empty_search() {
    let redis = ("redis", BOTH, Absent);
    for (cases, is_timer_only) in [
        (&[redis, ("web", BOTH, Found)][..], true),
        (&[redis, ("api", &["prod"], Found), ("web", &["staging"], Found)], true),
        (&[redis], false),
        (&[redis, ("web", BOTH, Absent)], false),
        (&[redis, ("web", BOTH, Unknown)], false),
        (&[redis, ("web", &["staging"], Found)], false),
        (&[("redis", BOTH, Unknown), ("web", BOTH, Found)], false),
    ] {
        let fit = fit(cases).await;
        assert_eq!(fit.spec["analysis"]["timerOnly"] == true, is_timer_only, "{cases:?}");
        assert_eq!(fit.hold.is_none(), is_timer_only, "{cases:?}");
        assert_eq!(fit.warnings.len(), usize::from(is_timer_only), "{cases:?}");
    }
}

#[tokio::test]
async fn gate_that_would_not_hold_is_kept() {
    let cases = [("redis", BOTH, Absent), ("web", BOTH, Found)];
    let implied = async |_: &str, spec: Value| {
        let mut plan = answer(&cases, &spec);
        plan.measurements[0].fix = None;
        Ok(plan)
    };
    let fit = fit_with(&cases, implied).await;
    assert!(fit.spec["analysis"].is_null());
    assert_eq!((fit.warnings.len(), fit.hold), (1, None));
}

#[tokio::test]
async fn workload_without_a_pod_canary_updates_whole_clusters() {
    for name in ["agent", "disk"] {
        let fit = fit(&[(name, BOTH, Found)]).await;
        assert_eq!(fit.spec["rolloutStrategy"]["stages"][1]["steps"], json!([{"setWeight": 10, "pause": "5m"}]));
        assert_eq!((fit.warnings.len(), fit.hold), (1, None));
    }
    let mut approved = json!({"canary": {"steps": [{"setWeight": 10, "pods": 1, "approval": "Required"}]}});
    assert!(!remove_pod_limits(&mut approved));
}

#[tokio::test]
async fn other_holds_are_reported_and_a_missing_plan_keeps_the_gate() {
    assert!(fit(&[("denied", BOTH, Found)]).await.hold.is_some());
    let cases = [("redis", BOTH, Absent), ("web", BOTH, Found)];
    let fit = fit_with(&cases, async |_: &str, _: Value| anyhow::bail!("forbidden")).await;
    assert!(fit.spec["analysis"].is_null());
    assert_eq!((fit.warnings.len(), fit.hold), (1, None));
}

#[tokio::test]
async fn unmeasured_pause_gets_a_warning() {
    let plan = async |_: &str, _: Value| Ok(PlanResponse { min_duration_seconds: 300, ..PlanResponse::default() });
    let fit = fit_with(&[("web", BOTH, Unknown)], plan).await;
    assert_eq!((fit.warnings.len(), fit.spec["analysis"].is_null()), (1, true));
}
