//! What an API server and its etcd need for one object and one status update per member and rollout.
//!
//! This is a lower bound for any tool that keeps such state in custom resources: the objects have no schema and no
//! watchers, and etcd does not sync to disk.

use std::time::Duration;

use anyhow::{Context as _, Result};
use e2e::control_plane::Role;
use e2e::harness::{TestDir, start_cluster};
use e2e::playground::fakes;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, PostParams};
use serde_json::json;

use crate::fleet::for_each_index;
use crate::meter::{Meter, Usage, print_row};
use crate::options::Arguments;
use crate::rollouts::{payload, service_name};

const CRD: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: works.bench.example.com}
spec:
  group: bench.example.com
  scope: Cluster
  names: {kind: Work, plural: works}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
";
/// The API server delays each creation by 2s during the first 5s of a CRD.
const WARM_UP: Duration = Duration::from_secs(6);

pub async fn measure(arguments: &Arguments, ours: Option<Usage>) -> Result<()> {
    let (total, dir) = (arguments.assignments(), TestDir::new("bench-baseline")?);
    let count = total.min(arguments.baseline_objects.get());
    println!("\nBaseline: {count} of {total} objects, each with one status update");
    let plane = start_cluster(dir.path(), "baseline", Role::Bare).await?;
    plane.kubectl().apply_server_side(CRD).await?;
    plane.kubectl().wait_for_resources(&["works"]).await?;
    tokio::time::sleep(WARM_UP).await;
    let resource = &ApiResource::from_gvk(&GroupVersionKind::gvk("bench.example.com", "v1", "Work"));
    let works: &Api<DynamicObject> = &Api::all_with(plane.client().await?, resource);

    let pids = ["apiserver", "etcd"].map(|name| plane.part(name).and_then(|part| part.pid()));
    let meters = pids.map(|pid| Meter::start(move || Vec::from_iter(pid)));
    let empty_mib: f64 = meters.iter().map(|meter| meter.read().mib).sum();
    let writes = for_each_index(count, |index| async move {
        let service = service_name(index / arguments.selected());
        let name = format!("{service}-{}", fakes::name(index % arguments.selected()));
        let spec = json!({"spec": payload(&service, "v2", arguments.manifests)});
        let mut object = works.create(&PostParams::default(), &DynamicObject::new(&name, resource).data(spec)).await?;
        object.data["status"] = json!({"observedGeneration": 1, "outcome": "Healthy", "desired": 3, "ready": 3});
        works.replace_status(&name, &PostParams::default(), &object).await?;
        Ok(())
    });
    let timeout = Duration::from_secs(arguments.timeout);
    tokio::time::timeout(timeout, writes).await.context("lower --baseline-objects")??;
    let [apiserver, etcd] = meters.map(|meter| meter.read());
    print_row("API server", apiserver);
    print_row("etcd", etcd);

    let scale = total as f64 / count as f64;
    let theirs =
        [apiserver.seconds, apiserver.cpu_seconds + etcd.cpu_seconds, apiserver.peak_mib + etcd.peak_mib - empty_mib];
    let [seconds, cpu, mib] = theirs.map(|value| value * scale);
    let label = if count < total { format!("both, extrapolated to {total}") } else { "both".to_owned() };
    print_row(&label, format!("{seconds:.2}s; CPU {cpu:.2}s; peak {mib:.0} MiB above the initial {empty_mib:.0} MiB"));
    if let Some(ours) = ours {
        let (time, cpu, memory) = (ours.seconds / seconds, ours.cpu_seconds / cpu, ours.peak_mib / mib);
        print_row("first rollout to all / baseline", format!("time {time:.2}; CPU {cpu:.2}; memory {memory:.2}"));
    }
    Ok(())
}
