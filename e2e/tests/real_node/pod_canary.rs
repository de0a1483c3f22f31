//! The requests that a release fails with and without a pod canary, counted by a client of the Service.

use crds::Phase;

use crate::cluster::{kubectl, push_release, wait_for_output};
use crate::workload::Workload;

const WITH_CANARY: &str = "{canary: {steps: [{setWeight: 100, pods: 1, pause: 45}], soak: 0}}";
const WITHOUT_CANARY: &str = "{canary: {steps: [{setWeight: 100, pause: 45}], soak: 0}}";
/// The canary gets a request every two seconds, so the defaults would need longer pauses.
const ANALYSIS: &str = "{interval: 10s, successRate: {minRequests: 20}}";
/// Twice the share of one pod in eleven, because kube-proxy picks a pod at random.
const MAX_FAILED_PERCENT: usize = 18;

const GET_POD_UIDS: &str = "get pods -n shop -l app=storefront -o=jsonpath={.items[*].metadata.uid}";
const GET_BORROWED_FIELDS: &str = concat!(
    "get -n shop deployment storefront -o=jsonpath={.spec.strategy},{.spec.minReadySeconds},",
    r"{.spec.progressDeadlineSeconds},{.metadata.annotations.rollout\.example\.com/pod-canary}"
);
/// Prints a character for each finished request: `.` for a success, and `x` for a failure.
const GET_OUTCOMES: &str = "get --raw /api/v1/namespaces/shop/services/shoppers:80/proxy/outcomes";

/// The client's requests during one release.
#[derive(Debug)]
struct Requests {
    total: usize,
    failed: usize,
    /// The requests from the first failure to the last one.
    during_failures: usize,
}

/// One test covers three releases, because starting ten pods is slow under emulation.
#[tokio::test]
async fn canary_limits_failed_requests_and_a_good_release_drops_none() {
    // A revision that was rolled back is quarantined, so each bad release needs its own tag.
    push_release("broken-canary", "--error-ratio=1").await;
    push_release("broken-cluster", "--error-ratio=1").await;
    let server = Workload::create_edited("Deployment", "storefront", 0, with_ten_pods).await;
    let client = Workload::create_edited("Deployment", "shoppers", 0, as_client).await;
    server.wait_for_baseline().await;
    let old_pods = read(GET_POD_UIDS).await;
    let own_fields = read(GET_BORROWED_FIELDS).await;

    let with_canary = count_requests("Bad release with a canary", async {
        server.roll_out("broken-canary", WITH_CANARY, Some(ANALYSIS)).await;
        server.expect_outcome(Phase::RolledBack, "v1").await;
    })
    .await;
    assert!(with_canary.failed > 0, "no request reached the canary: {with_canary:?}");
    assert!(with_canary.failed * 100 <= with_canary.during_failures * MAX_FAILED_PERCENT, "{with_canary:?}");
    assert_eq!(read(GET_POD_UIDS).await, old_pods);
    wait_for_output(GET_BORROWED_FIELDS, |fields| fields == own_fields).await;

    let good = count_requests("Good release with a canary", async {
        server.roll_out("v2", WITH_CANARY, Some(ANALYSIS)).await;
        wait_for_output(GET_BORROWED_FIELDS, |fields| fields != own_fields).await;
        server.expect_outcome(Phase::Succeeded, "v2").await;
    })
    .await;
    assert!(good.total > 0 && good.failed == 0, "{good:?}");
    wait_for_output(GET_BORROWED_FIELDS, |fields| fields == own_fields).await;

    let without_canary = count_requests("Bad release without a canary", async {
        server.roll_out("broken-cluster", WITHOUT_CANARY, Some(ANALYSIS)).await;
        server.expect_outcome(Phase::RolledBack, "v2").await;
    })
    .await;
    assert!(with_canary.failed * 5 <= without_canary.failed, "{with_canary:?} against {without_canary:?}");
    client.delete().await;
    server.delete().await;
}

/// Counts and prints the requests that finish during a release.
async fn count_requests(title: &str, release: impl Future<Output = ()>) -> Requests {
    let start = read(GET_OUTCOMES).await.trim_end().len();
    release.await;
    let all_outcomes = read(GET_OUTCOMES).await;
    let outcomes = &all_outcomes.trim_end()[start..];
    let requests = Requests {
        total: outcomes.len(),
        failed: outcomes.matches('x').count(),
        during_failures: outcomes.trim_matches('.').len(),
    };
    println!("{title}: {requests:?}");
    requests
}

async fn read(arguments: &str) -> String {
    kubectl().ok(&arguments.split(' ').collect::<Vec<_>>()).await.unwrap()
}

/// Without the `preStop` hook, any rolling update drops requests: a pod would exit before kube-proxy has removed it.
fn with_ten_pods(manifest: &str) -> String {
    let fields =
        "  replicas: 10\n  minReadySeconds: 1\n  strategy: {rollingUpdate: {maxSurge: 10%, maxUnavailable: 1}}";
    manifest
        .replace("  template:", &format!("{fields}\n  template:"))
        .replace("        env:", "        lifecycle: {preStop: {sleep: {seconds: 15}}}\n        env:")
}

/// Uses the Service's address from the environment, which saves a DNS lookup for each request. With 20 connections per
/// second and five starting pods, the emulated node is so slow that requests time out.
fn as_client(manifest: &str) -> String {
    manifest
        .replace(r#"value: "0""#, r#"value: "6""#)
        .replace("        env:", "        args: ['--target=http://$(STOREFRONT_SERVICE_HOST)/']\n        env:")
}
