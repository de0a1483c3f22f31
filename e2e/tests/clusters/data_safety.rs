//! Pruning, replacements and rollbacks lose no data, and a rollback restores everything else.

use crds::deletion::{ALLOW_DATA_LOSS_ANNOTATION, FORCE_ANNOTATION};
use crds::{Phase, ReportOutcome};
use serde_json::{Value, json};

use crate::common::shared::Group;
use crate::common::{
    EAST, apply, confirm_deletion, member_kubectl, rollout_of, shared, wait_for_output, wait_for_phase, wait_for_status,
};
use crate::hooks::{Release, annotate, config, deployment, hook, object};

fn claim_spec() -> Value {
    json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
}

fn crd(properties: &Value) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": properties}});
    let spec = json!({"group": "data.example.com", "scope": "Namespaced", "names": {"kind": "Database", "plural": "databases"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]});
    object("apiextensions.k8s.io/v1", "CustomResourceDefinition", "databases.data.example.com", json!({"spec": spec}))
}

fn volume_snapshot_crd() -> Value {
    let mut crd = crd(&json!({"spec": {"type": "object"}}));
    crd["metadata"]["name"] = json!("volumesnapshots.snapshot.storage.k8s.io");
    crd["spec"]["group"] = json!("snapshot.storage.k8s.io");
    crd["spec"]["names"] = json!({"kind": "VolumeSnapshot", "plural": "volumesnapshots"});
    annotate(crd, "api-approved.kubernetes.io", "https://github.com/kubernetes-csi/external-snapshotter/pull/814")
}

fn database(name: &str) -> Value {
    object("data.example.com/v1", "Database", name, json!({}))
}

fn service(cluster_ip: Option<&str>) -> Value {
    let mut spec = json!({"ports": [{"port": 80}]});
    if let Some(cluster_ip) = cluster_ip {
        spec["clusterIP"] = json!(cluster_ip);
    }
    object("v1", "Service", "app", json!({"spec": spec}))
}

impl Release<'_> {
    async fn roll_back(&self) {
        self.playground.plugin().ok(&["rollback", self.name, "--reason=test"]).await.unwrap();
    }

    /// Rolls out a revision that drops all workloads.
    async fn roll_out_confirmed(&self, objects: &[Value], run: i64) {
        self.apply(objects, "").await;
        confirm_deletion(self.playground, self.name).await;
        self.wait_for_run(run, Phase::Succeeded).await;
    }

    async fn wait_for_caveat(&self, text: &str) {
        wait_for_status(self.playground, self.name, text, |status| {
            status.clusters.iter().any(|cluster| cluster.message.contains(text))
        })
        .await;
    }

    /// Creates an object as an operator would.
    async fn create_owned(&self, mut object: Value, owner: &Value) {
        let (kind, name) = (owner["kind"].as_str().unwrap(), owner["metadata"]["name"].as_str().unwrap());
        let uid = self.get(&format!("{kind}/{name}"), ".metadata.uid").await;
        object["metadata"]["namespace"] = json!(self.name);
        object["metadata"]["ownerReferences"] =
            json!([{"apiVersion": owner["apiVersion"], "kind": kind, "name": name, "uid": uid}]);
        member_kubectl(self.playground, EAST).apply_unvalidated(&object.to_string()).await.unwrap();
    }
}

#[test]
fn rule_20_owners_of_volume_claims_and_the_fields_of_users_survive() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "data-claims" };
        let narrow = crd(&json!({"size": {"type": "string"}}));
        let mut ledger = deployment("v1");
        ledger["kind"] = json!("StatefulSet");
        ledger["spec"]["replicas"] = json!(0);
        ledger["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim_spec()}]);
        ledger["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": "Delete"});
        ledger["spec"]["serviceName"] = json!("app");
        let empty = annotate(database("empty"), ALLOW_DATA_LOSS_ANNOTATION, "true");
        let first = [narrow.clone(), ledger, service(Some("None")), database("orders"), empty];
        release.roll_out(&first, 1, Phase::Succeeded).await;
        release.create_owned(config("instance", ""), &database("orders")).await;
        let claim = object("v1", "PersistentVolumeClaim", "data", json!({"spec": claim_spec()}));
        release.create_owned(claim, &config("instance", "")).await;

        let wide = crd(&json!({"size": {"type": "string"}, "tier": {"type": "string"}}));
        release.roll_out_confirmed(&[wide], 2).await;
        release.wait_for_report(ReportOutcome::Healthy, "not pruned: Database data-claims/orders").await;
        assert_eq!(
            release.get("databases,statefulsets,pvc,services", ".items[*].metadata.name").await,
            "orders app data app"
        );
        release.kubectl(&["patch", "database/orders", "--type=merge", "-p", r#"{"tier":"gold"}"#]).await;
        release.roll_back().await;
        release.wait_for_run(2, Phase::RolledBack).await;
        wait_for_status(playground, release.name, "a warning", |status| {
            status.clusters.iter().any(|cluster| cluster.message.contains("keeps its newer fields"))
        })
        .await;
        release.roll_out(&first, 3, Phase::Succeeded).await;
        assert_eq!(release.get("database/orders", ".tier").await, "gold");

        release.roll_out_confirmed(&[narrow], 4).await;
        release.kubectl(&["annotate", "statefulset/app", &format!("{ALLOW_DATA_LOSS_ANNOTATION}=true")]).await;
        release.wait_for("databases,statefulsets", ".items[*].metadata.name", "orders").await;
    });
}

static DELETIONS: Group = Group::new(&shared::ONE);

#[test]
#[ignore = "make test-long"]
fn rule_20_dropped_objects_that_stay_are_named() {
    DELETIONS.run(async |playground| {
        let release = Release { playground, name: "data-named" };
        release.kubectl(&["create", "namespace", release.name]).await;
        release.kubectl(&["create", "configmap", "foreign", "--from-literal=value=one"]).await;
        let other_release = ["meta.helm.sh/release-name=other", "meta.helm.sh/release-namespace=data-named"];
        release.kubectl(&[&["annotate", "configmap/foreign"][..], &other_release].concat()).await;
        let definition = crd(&json!({"size": {"type": "string"}}));
        let settings = hook(config("hook", "one"), "pre-install,pre-upgrade");
        let first = [definition.clone(), database("owner"), config("foreign", "one"), config("used", "one"), settings];
        release.roll_out(&first, 1, Phase::Succeeded).await;
        release.create_owned(object("v1", "Secret", "password", json!({})), &database("owner")).await;
        release.kubectl(&["create", "deployment", "neighbor", "--image=app", "--replicas=0"]).await;
        release.kubectl(&["set", "env", "deployment/neighbor", "--from=configmap/used"]).await;
        release.roll_out(&[definition, database("added"), database("written")], 2, Phase::Succeeded).await;
        for name in ["owner", "foreign", "used", "hook"] {
            release.wait_for_caveat(&format!("data-named/{name}")).await;
        }
        let claim = object("v1", "PersistentVolumeClaim", "data", json!({"spec": claim_spec()}));
        release.create_owned(claim, &database("written")).await;
        release.roll_back().await;
        release.wait_for_report(ReportOutcome::Progressing, "data-named/written was retained").await;
        assert_eq!(release.get("databases,secrets", ".items[*].metadata.name").await, "owner written password");
        release.kubectl(&["delete", "database/written"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_20_replaced_stateful_set_keeps_its_pods() {
    DELETIONS.run(async |playground| {
        let release = Release { playground, name: "data-resized" };
        let mut ledger = annotate(deployment("v1"), FORCE_ANNOTATION, "enabled");
        ledger["kind"] = json!("StatefulSet");
        ledger["spec"]["replicas"] = json!(2);
        // The scheduler would wait for a volume.
        ledger["spec"]["template"]["spec"]["nodeName"] = json!(release.get("nodes", ".items[0].metadata.name").await);
        ledger["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim_spec()}]);
        release.roll_out(&[ledger.clone()], 1, Phase::Succeeded).await;
        let pods = release.get("pods", ".items[*].metadata.uid").await;
        ledger["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] = json!("2Gi");
        release.roll_out(&[ledger], 2, Phase::Succeeded).await;
        assert_eq!(release.get("pods", ".items[*].metadata.uid").await, pods);
        release.wait_for_caveat(r#"data-app-0 has size "1Gi", but its template has "2Gi""#).await;
        release.roll_back().await;
        release.wait_for_run(2, Phase::RolledBack).await;
        assert_eq!(release.get("statefulset/app", "..requests.storage").await, "1Gi");
        assert_eq!(release.get("pods", ".items[*].metadata.uid").await, pods);
        release.roll_out_confirmed(&[config("app", "one")], 3).await;
        release.wait_for_caveat("not pruned: PersistentVolumeClaim data-resized/data-app-0").await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_20_replacement_keeps_the_live_replica_count() {
    DELETIONS.run(async |playground| {
        let release = Release { playground, name: "data-count" };
        let mut app = annotate(deployment("v1"), FORCE_ANNOTATION, "enabled");
        app["spec"]["template"]["metadata"]["labels"]["tier"] = json!("web");
        release.roll_out(&[app.clone()], 1, Phase::Succeeded).await;
        release.kubectl(&["scale", "deployment/app", "--replicas=2"]).await;
        app["spec"]["selector"]["matchLabels"]["tier"] = json!("web");
        release.roll_out(&[app], 2, Phase::Succeeded).await;
        release.kubectl(&["scale", "deployment/app", "--current-replicas=2", "--replicas=3"]).await;
        release.roll_back().await;
        release.wait_for_run(2, Phase::RolledBack).await;
        assert_eq!(release.get("deployment/app", ".spec.replicas").await, "3");
    });
}

#[test]
fn rule_20_scaling_down_deletes_no_claims() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "data-scaled" };
        let ledger = |replicas: u32, tag| {
            let mut ledger = deployment(tag);
            ledger["kind"] = json!("StatefulSet");
            ledger["spec"]["replicas"] = json!(replicas);
            ledger["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim_spec()}]);
            ledger["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenScaled": "Delete"});
            [ledger]
        };
        release.roll_out(&ledger(0, "v1"), 1, Phase::Succeeded).await;
        release.kubectl(&["scale", "statefulset/app", "--replicas=1"]).await;
        release.wait_for_report(ReportOutcome::Rejected, "from 1 to 0 replicas").await;
        release.apply(&ledger(2, "v2"), "forceConflicts: true").await;
        release.wait_for("statefulset/app", ".spec.replicas", "2").await;
        release.playground.plugin().ok(&["abort", release.name, "--reason=test"]).await.unwrap();
        release
            .wait_for("statefulset/app", ".spec.template.spec.containers[0].image", "registry.example.com/app:v1")
            .await;
        assert_eq!(release.get("statefulset/app", ".spec.replicas").await, "2");
    });
}

#[test]
fn rule_20_change_whose_rollback_would_delete_claims_is_held() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "data-held" };
        let mut ledger = deployment("v1");
        ledger["kind"] = json!("StatefulSet");
        ledger["spec"]["replicas"] = json!(0);
        ledger["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim_spec()}]);
        ledger["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenScaled": "Delete"});
        release.roll_out(&[ledger.clone()], 1, Phase::Succeeded).await;
        for (field, value, policy, cause) in [
            ("ordinals", json!({"start": 1}), json!({"whenScaled": "Retain"}), "first ordinal from 0 to 1"),
            ("serviceName", json!("other"), json!({"whenDeleted": "Delete"}), "a rollback could not replace"),
        ] {
            let mut next = annotate(ledger.clone(), FORCE_ANNOTATION, "enabled");
            next["spec"][field] = value;
            next["spec"]["persistentVolumeClaimRetentionPolicy"] = policy;
            release.apply(&[next], "").await;
            release.wait_for_report(ReportOutcome::Rejected, cause).await;
        }
        assert_eq!(release.get("statefulset/app", ".metadata.generation").await, "1");
    });
}

#[test]
fn rule_20_rollback_is_incomplete_while_a_kept_workload_runs() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "data-kept" };
        release.roll_out(&[config("app", "one")], 1, Phase::Succeeded).await;
        let kept = annotate(deployment("v2"), "helm.sh/resource-policy", "keep");
        let backup = object("snapshot.storage.k8s.io/v1", "VolumeSnapshot", "backup", json!({}));
        let added_hook = hook(config("added", "hook"), "pre-upgrade");
        let kept_hook = annotate(hook(config("kept", "hook"), "pre-upgrade"), "helm.sh/resource-policy", "keep");
        let second = [config("app", "two"), kept, volume_snapshot_crd(), backup, added_hook, kept_hook];
        release.roll_out(&second, 2, Phase::Succeeded).await;
        assert_eq!(release.get("configmap/added", ".data.value").await, "hook");
        // Agents cache every assignment, so inline manifests in them would let one team exhaust the cache.
        let assigned = release.get("rolloutassignments/data-kept", ".spec.manifests").await;
        assert!(assigned.contains("hash") && !assigned.contains("app:v2"), "{assigned}");
        release.roll_back().await;
        release.wait_for_report(ReportOutcome::Progressing, "still runs the rejected revision").await;
        assert_eq!(release.get("configmap/app", ".data.value").await, "one");
        release.kubectl(&["scale", "deployment/app", "--replicas=0"]).await;
        release.wait_for_run(2, Phase::RolledBack).await;
        assert_eq!(release.get("configmap/added", ".data.value").await, "");
        assert_eq!(release.get("configmap/kept", ".data.value").await, "hook");
        assert_eq!(release.get("volumesnapshots/backup", ".metadata.name").await, "backup");
    });
}

#[test]
fn rule_17_rollback_restores_deleted_replaced_and_hook_objects() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "data-restored" };
        let settings = |value| hook(config("settings", value), "pre-install,pre-upgrade");
        release.roll_out(&[service(Some("None")), settings("one")], 1, Phase::Succeeded).await;
        let mut node_port = service(None);
        node_port["spec"]["type"] = json!("NodePort");
        for run in [2, 3] {
            if run == 2 {
                release.apply(&[node_port.clone(), settings("two")], "").await;
                release.wait_for_report(ReportOutcome::Rejected, FORCE_ANNOTATION).await;
                release.kubectl(&["delete", "service/app"]).await;
            } else {
                release.apply(&[annotate(node_port.clone(), FORCE_ANNOTATION, "enabled"), settings("two")], "").await;
            }
            release.wait_for_run(run, Phase::Succeeded).await;
            assert_eq!(release.get("service/app", ".spec.type").await, "NodePort");
            release.roll_back().await;
            release.wait_for_run(run, Phase::RolledBack).await;
            assert_eq!(release.get("service/app", ".spec.clusterIP").await, "None");
            assert_eq!(release.get("configmap/settings", ".data.value").await, "one");
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_17_rollback_restores_the_hook_object_of_the_accepted_revision() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "data-hooks" };
        let settings = |value| hook(config("settings", value), "pre-install,pre-upgrade");
        release.roll_out(&[config("app", "one"), settings("one")], 1, Phase::Succeeded).await;
        release.roll_out(&[config("app", "one"), settings("two")], 2, Phase::Succeeded).await;
        let temporary =
            annotate(settings("three"), "helm.sh/hook-delete-policy", "before-hook-creation,hook-succeeded");
        for (run, rejected) in [(3, settings("three")), (4, temporary)] {
            release.roll_out(&[config("app", "one"), rejected], run, Phase::Succeeded).await;
            release.roll_back().await;
            release.wait_for_run(run, Phase::RolledBack).await;
            assert_eq!(release.get("configmap/settings", ".data.value").await, "two");
        }
    });
}

#[test]
fn rule_17_rollback_after_an_agent_restart_replaces_a_value_that_updates_keep() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "data-headless" };
        release.roll_out(&[service(None)], 1, Phase::Succeeded).await;
        release.roll_out(&[annotate(service(Some("None")), FORCE_ANNOTATION, "enabled")], 2, Phase::Succeeded).await;
        playground.stop_part(&format!("{EAST}/agent")).await.unwrap();
        playground.start_part(&format!("{EAST}/agent")).await.unwrap();
        release.roll_back().await;
        release.wait_for_run(2, Phase::RolledBack).await;
        release.get("service/app", ".spec.clusterIP").await.parse::<std::net::IpAddr>().unwrap();
    });
}

#[test]
fn rule_17_abort_restores_a_deleted_object_on_a_member_that_was_only_observed() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "data-observed" };
        release.roll_out(&[service(None), config("app", "one")], 1, Phase::Succeeded).await;
        release.apply(&[service(Some("None")), config("app", "two")], "").await;
        release.wait_for_report(ReportOutcome::Rejected, FORCE_ANNOTATION).await;
        release.kubectl(&["delete", "configmap/app"]).await;
        playground.plugin().ok(&["abort", release.name, "--reason=test"]).await.unwrap();
        release.wait_for("configmap/app", ".data.value", "one").await;
    });
}

#[test]
fn lost_role_degrades_a_rollout_and_names_the_remedy() {
    shared::TWO.run(async |playground| {
        let mut settings = config("lost-role", "one");
        settings["metadata"]["namespace"] = json!("shop");
        let (targets, payload) = (format!("targetClusters: [{EAST}]"), format!("manifests: [{settings}]"));
        apply(playground, &rollout_of("lost-role", &targets, &payload, "{canary: {steps: [{setWeight: 100}]}}")).await;
        wait_for_phase(playground, "lost-role", Phase::Succeeded).await;
        // As when the namespace is deleted, but the fleet is shared.
        let member = member_kubectl(playground, EAST);
        let roles = member.ok(&["get", "-n=shop", "roles", "-o=json"]).await.unwrap();
        member.ok(&["delete", "-n=shop", "roles", "--all"]).await.unwrap();
        member.ok(&["delete", "-n=shop", "configmap", "lost-role"]).await.unwrap();
        wait_for_status(playground, "lost-role", "the remedy", |status| {
            status
                .conditions
                .iter()
                .any(|one| one.type_ == "Degraded" && one.message.contains("permissions -f FILE --apply"))
        })
        .await;
        let mut roles: Value = serde_json::from_str(&roles).unwrap();
        for role in roles["items"].as_array_mut().unwrap() {
            role["metadata"].as_object_mut().unwrap().retain(|key, _| key != "uid" && key != "resourceVersion");
        }
        member.apply_unvalidated(&roles.to_string()).await.unwrap();
        wait_for_output(
            &member,
            &["get", "-n=shop", "configmap/lost-role", "--ignore-not-found", "-o=jsonpath={.data.value}"],
            "one",
        )
        .await;
    });
}
