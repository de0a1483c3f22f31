//! Table-driven readiness tests for each kind.

use super::Readiness::{Failed, Held, InProgress, Ready, Unchecked};
use super::*;
use crate::cluster::workload::Workload;
use crate::cluster::workload::fixtures::{DAEMON_SET, DEPLOYMENT, STATEFUL_SET, fixture};
use crate::health::health;
use crate::health::readiness::rules::builtin::class_if_awaiting_consumer;

fn progress(message: &str) -> Readiness {
    InProgress(message.to_owned())
}

fn held(message: &str) -> Readiness {
    Held(message.to_owned())
}

fn failed(message: &str) -> Readiness {
    Failed(message.to_owned())
}

/// Checks the readiness of objects of one kind. Each row holds the rest of the object as inline YAML.
fn check(api_version: &str, kind: &str, rows: &[(&str, Readiness)]) {
    for (text, expected) in rows {
        let mut object: Value = crds::yaml::from_str(text).unwrap();
        object["apiVersion"] = api_version.into();
        object["kind"] = kind.into();
        assert_eq!(readiness(&object), *expected, "{kind} {text}");
    }
}

/// A fixture, its replacements, and the expected readiness.
type Row<'a> = (&'a str, &'a [(&'a str, &'a str)], Readiness);

#[test]
fn unknown_kind_uses_common_conditions_or_is_unchecked() {
    let conditions = |conditions: &str| format!("{{status: {{conditions: [{conditions}]}}}}");
    let unobserved = "the controller has not observed the change yet";
    let old = "metadata: {generation: 2}, status: {observedGeneration: 1";
    let ready = |status: &str| conditions(&format!("{{type: Ready, status: '{status}', message: no door}}"));
    check(
        "example.com/v1",
        "Widget",
        &[
            ("{}", Unchecked),
            ("{status: {}}", Unchecked),
            ("{metadata: {generation: 2}, status: {phase: Odd}}", Unchecked),
            ("{metadata: {generation: 2}, status: {observedGeneration: 2}}", Unchecked),
            (&format!("{{{old}}}}}"), progress(unobserved)),
            (
                "{metadata: {generation: 2}, spec: {suspend: true}, status: {observedGeneration: '1'}}",
                progress(SUSPENDED_EXTERNALLY),
            ),
            ("{metadata: {deletionTimestamp: '2026-01-01T00:00:00Z'}}", progress("being deleted")),
            (&ready("True"), Ready),
            (&ready("False"), progress("no door")),
            (&ready("Unknown"), progress("no door")),
            (&conditions("{type: Ready, status: 'False', reason: NoDoor}"), progress("NoDoor")),
            (&conditions("{type: Ready, status: 'False'}"), progress("condition Ready is False")),
            (&conditions("{type: Available, status: 'False'}"), progress("condition Available is False")),
            (
                &conditions("{type: Ready, status: 'True'}, {type: Synced, status: 'False'}"),
                progress("condition Synced is False"),
            ),
            (
                &conditions("{type: Available, status: 'True'}, {type: Reconciled, status: 'False'}"),
                progress("condition Reconciled is False"),
            ),
            (&conditions("{type: NotReady, status: 'True'}"), progress("condition NotReady is True")),
            (&conditions("{type: Odd, status: 'False'}"), Unchecked),
            (&conditions("{type: Stalled, status: 'True', message: no wood}"), failed("no wood")),
            (&conditions("{type: Reconciling, status: 'True', message: saws}"), progress("saws")),
            (
                &conditions("{type: Ready, status: 'True'}, {type: Reconciling, status: 'True', message: saws}"),
                progress("saws"),
            ),
            (&format!("{{{old}, conditions: [{{type: Stalled, status: 'True'}}]}}}}"), progress(unobserved)),
            (
                "{metadata: {generation: 2}, status: {conditions: [{type: Ready, status: 'True', observedGeneration: 1}]}}",
                progress("condition Ready predates the change"),
            ),
        ],
    );
}

#[test]
fn data_only_kinds_are_unchecked() {
    for (api_version, kind) in [
        ("v1", "ConfigMap"),
        ("v1", "Secret"),
        ("v1", "ServiceAccount"),
        ("batch/v1", "CronJob"),
        ("rbac.authorization.k8s.io/v1", "Role"),
    ] {
        check(api_version, kind, &[("{}", Unchecked), ("{metadata: {generation: 1}}", Unchecked)]);
    }
}

#[test]
fn hpa_and_pdb_readiness_follows_status() {
    let scales = "{type: AbleToScale, status: 'True'}";
    let active = |status: &str, reason: &str| {
        format!(
            "{{status: {{conditions: [{scales}, {{type: ScalingActive, status: '{status}', reason: {reason}, message: no metrics}}]}}}}"
        )
    };
    check(
        "autoscaling/v2",
        "HorizontalPodAutoscaler",
        &[
            ("{}", Unchecked),
            (&active("True", "ValidMetricFound"), Ready),
            (&active("False", "FailedGetResourceMetric"), progress("no metrics")),
            (&active("False", "ScalingDisabled"), Ready),
        ],
    );
    let pods =
        |healthy: i32| format!("{{status: {{observedGeneration: 1, currentHealthy: {healthy}, desiredHealthy: 2}}}}");
    let unsynced = "{status: {observedGeneration: 1, conditions: [{type: DisruptionAllowed, status: 'False', reason: SyncFailed, message: no scale}]}}";
    check(
        "policy/v1",
        "PodDisruptionBudget",
        &[
            ("{status: {currentHealthy: 0, desiredHealthy: 0}}", Unchecked),
            (&pods(1), progress("1 of 2 pods healthy")),
            (&pods(2), Ready),
            // The workload is scaled to zero.
            ("{status: {observedGeneration: 1, currentHealthy: 0, desiredHealthy: 1, expectedPods: 0}}", Ready),
            (unsynced, progress("no scale")),
        ],
    );
}

#[test]
fn argo_rollout_and_application_readiness() {
    let rollout = |phase: &str| {
        format!(
            "{{metadata: {{generation: 2}}, status: {{observedGeneration: '2', phase: {phase}, message: CanaryPauseStep}}}}"
        )
    };
    let no_status = "the controller has not reported a status yet";
    check(
        "argoproj.io/v1alpha1",
        "Rollout",
        &[
            ("{}", progress(no_status)),
            (
                "{metadata: {generation: 2}, status: {observedGeneration: '1', phase: Healthy}}",
                progress("the controller has not observed the change yet"),
            ),
            (&rollout("Healthy"), Ready),
            (&rollout("Paused"), held("phase is Paused: CanaryPauseStep")),
            (&rollout("Degraded"), failed("phase is Degraded: CanaryPauseStep")),
        ],
    );
    let application = |compared: &str, sync: &str, health: &str, operation: &str| {
        let source = |revision: &str| format!("{{repoURL: a, path: b, targetRevision: {revision}}}");
        format!(
            "{{spec: {{source: {}}}, status: {{sync: {{status: {sync}, comparedTo: {{source: {}}}}}, health: {{status: {health}}}, \
             operationState: {{phase: {operation}, message: details}}}}}}",
            source("v2"),
            source(compared)
        )
    };
    check(
        "argoproj.io/v1alpha1",
        "Application",
        &[
            ("{}", progress("Argo CD has not reconciled the Application yet")),
            (
                &application("v1", "Synced", "Healthy", "Succeeded"),
                progress("Argo CD has not compared the new source yet"),
            ),
            (&application("v2", "Synced", "Healthy", "Succeeded"), Ready),
            (
                &application("v2", "OutOfSync", "Healthy", "Succeeded"),
                progress("sync status is OutOfSync, health is Healthy: an object is OutOfSync"),
            ),
            (&application("v2", "OutOfSync", "Missing", "Failed"), failed("sync failed: details")),
            (
                &application("v2", "Synced", "Degraded", "Succeeded"),
                failed("health is Degraded: an object is Degraded"),
            ),
            (&application("v2", "Synced", "Suspended", "Succeeded"), Ready),
        ],
    );
}

#[test]
fn rule_19_application_waits_for_the_comparison_of_its_parameters() {
    let stale = || progress("Argo CD has not compared the new source yet");
    for (desired, compared, expected) in [
        ("helm: {valuesObject: {tag: v2}}", "helm: {valuesObject: {tag: v1}}", stale()),
        ("helm: {parameters: [{name: tag, value: v2}]}", "path: ''", stale()),
        ("kustomize: {images: [a]}", "kustomize: {images: [a, b]}", stale()),
        ("helm: {valuesObject: {tag: v2}}", "helm: {valuesObject: {tag: v2, removed: 1}}", Ready),
        ("helm: {parameters: [], values: '', skipCrds: false}", "path: ''", Ready),
    ] {
        for shape in ["{source: {repoURL: a, REST}}", "{sources: [{repoURL: a, REST}]}"] {
            let [spec, compared] = [desired, compared].map(|rest| shape.replace("REST", rest));
            let status = format!("{{sync: {{status: Synced, comparedTo: {compared}}}, health: {{status: Healthy}}}}");
            let object = format!("{{spec: {spec}, status: {status}}}");
            check("argoproj.io/v1alpha1", "Application", &[(&object, expected.clone())]);
        }
    }
}

#[test]
fn application_message_quotes_the_cause() {
    let application = |sync: &str, operation: &str, message: &str| {
        format!(
            "{{status: {{sync: {{status: {sync}}}, health: {{status: Degraded, message: pods crash}}, \
             operationState: {{phase: {operation}, message: {message}}}}}}}"
        )
    };
    check(
        "argoproj.io/v1alpha1",
        "Application",
        &[
            (&application("Synced", "Succeeded", "successfully synced"), failed("health is Degraded: pods crash")),
            (&application("OutOfSync", "Failed", "hook failed"), failed("sync failed: hook failed")),
            (&application("OutOfSync", "Running", "hook running"), progress("sync in progress: hook running")),
        ],
    );
}

#[test]
fn hydrated_application_is_compared_with_sync_branch() {
    let application = |revision: &str, branch: &str, rendered: &str| {
        format!(
            "{{spec: {{sourceHydrator: {{drySource: {{repoURL: a, path: dry, targetRevision: {revision}}}, \
             syncSource: {{targetBranch: {branch}, path: wet}}}}}}, \
             status: {{sync: {{status: Synced, comparedTo: {{source: {{repoURL: a, path: wet, targetRevision: dev}}}}}}, \
             health: {{status: Healthy}}{rendered}}}}}"
        )
    };
    let rendered = ", sourceHydrator: {currentOperation: {phase: Hydrated, sourceHydrator: {drySource: \
                    {repoURL: a, path: dry, targetRevision: v1}}}}";
    let before = || progress("Argo CD has not compared the new source yet");
    check(
        "argoproj.io/v1alpha1",
        "Application",
        &[
            (&application("v1", "dev", ""), Ready),
            (&application("v1", "dev", rendered), Ready),
            (&application("v2", "dev", rendered), before()),
            (&application("v1", "prod", ""), before()),
        ],
    );
}

#[test]
fn suspended_application_is_held_only_with_pausable_resources() {
    let application = |resource: &str| {
        format!("{{status: {{sync: {{status: Synced}}, health: {{status: Suspended}}, resources: [{{{resource}}}]}}}}")
    };
    let paused = || held("health is Suspended: a Rollout or Workflow is paused");
    check(
        "argoproj.io/v1alpha1",
        "Application",
        &[
            (&application("group: batch, kind: CronJob, health: {status: Suspended}"), Ready),
            (&application("group: argoproj.io, kind: Rollout, health: {status: Suspended}"), paused()),
            (&application("group: argoproj.io, kind: Rollout, status: Synced"), paused()),
            (&application("group: argoproj.io, kind: Rollout, health: {status: Healthy}"), Ready),
        ],
    );
}

#[test]
fn third_party_kinds_use_rule_table() {
    let no_status = "the controller has not reported a status yet";
    let with_condition = |kind: &str, status: &str| {
        format!("{{status: {{conditions: [{{type: {kind}, status: '{status}', message: no}}]}}}}")
    };
    for (api_version, kind) in [
        ("kustomize.toolkit.fluxcd.io/v1", "Kustomization"),
        ("helm.toolkit.fluxcd.io/v2", "HelmRelease"),
        ("cert-manager.io/v1", "Certificate"),
        ("cluster.x-k8s.io/v1beta1", "Cluster"),
    ] {
        check(
            api_version,
            kind,
            &[
                ("{}", progress(no_status)),
                (&with_condition("Ready", "True"), Ready),
                (&with_condition("Ready", "False"), progress("no")),
            ],
        );
    }
    let both = |first: &str, second: &str| {
        let condition = |kind: &str| format!("{{type: {kind}, status: 'True', message: {kind}}}");
        format!("{{status: {{conditions: [{}, {}]}}}}", condition(first), condition(second))
    };
    // A certificate stays valid during renewal.
    check("cert-manager.io/v1", "Certificate", &[(&both("Ready", "Issuing"), Ready)]);
    // An autoscaler adds machines.
    check("cluster.x-k8s.io/v1beta2", "MachineDeployment", &[(&both("Available", "ScalingUp"), Ready)]);
    let scales = both("Available", "ScalingUp");
    check("controlplane.cluster.x-k8s.io/v1beta2", "KubeadmControlPlane", &[(&scales, progress("ScalingUp"))]);
    check("cert-manager.io/v1", "CertificateRequest", &[(&with_condition("Denied", "True"), failed("no"))]);
    check("cluster.x-k8s.io/v1beta2", "MachineDeployment", &[(&with_condition("RollingOut", "True"), progress("no"))]);
    let pods = |expected: i32, updated: i32, available: i32| {
        format!(
            "{{spec: {{replicas: 3}}, status: {{observedGeneration: 1, expectedUpdatedReplicas: {expected}, updatedReplicas: {updated}, \
             updatedReadyReplicas: {updated}, availableReplicas: {available}}}}}"
        )
    };
    check(
        "apps.kruise.io/v1alpha1",
        "CloneSet",
        &[
            ("{}", progress(no_status)),
            (&pods(3, 3, 3), Ready),
            (&pods(1, 1, 3), Ready),
            (&pods(3, 2, 3), progress("2 of 3 pods updated")),
            // Zero values are omitted from the status.
            ("{spec: {replicas: 0}, status: {observedGeneration: 1}}", Ready),
            (&pods(3, 3, 2), progress("2 of 3 pods available")),
        ],
    );
}

#[test]
fn pod_is_ready_when_ready_or_succeeded() {
    let container = |phase: &str, state: &str| {
        format!(
            "{{metadata: {{name: a, namespace: shop}}, status: {{phase: {phase}, containerStatuses: [{{name: app, image: a, imageID: '', \
             ready: false, restartCount: 0, state: {state}}}]}}}}"
        )
    };
    let ended = container("Failed", "{terminated: {exitCode: 1, reason: Error}}");
    let exit_message = "pod has container 'app' terminated with exit code 1; to view the logs, run in that cluster: kubectl logs -n shop a -c app";
    let looping = container("Running", "{waiting: {reason: CrashLoopBackOff, message: back-off}}");
    let evicted = "{status: {phase: Failed, reason: Evicted, message: 'The node was low on resource: memory.'}}";
    let unscheduled = "{type: PodScheduled, status: 'False', reason: Unschedulable, message: no node fits}";
    check(
        "v1",
        "Pod",
        &[
            ("{}", progress("pod has no status yet")),
            ("{status: {phase: Running, conditions: [{type: Ready, status: 'True'}]}}", Ready),
            (
                "{status: {phase: Running, conditions: [{type: Ready, status: 'False'}]}}",
                progress("pod is running but not ready"),
            ),
            (&looping, failed("pod has container 'app' waiting: CrashLoopBackOff: back-off")),
            ("{status: {phase: Pending}}", progress("pod has not started yet")),
            (
                &format!("{{status: {{phase: Pending, conditions: [{unscheduled}]}}}}"),
                progress("pod cannot be scheduled: no node fits"),
            ),
            ("{status: {phase: Succeeded}}", Ready),
            ("{status: {phase: Failed}}", failed("pod failed")),
            (evicted, failed("pod failed: Evicted: The node was low on resource: memory.")),
            (&ended, failed(exit_message)),
            ("{status: {phase: Unknown}}", progress("phase is 'Unknown'")),
        ],
    );
}

#[test]
fn job_is_ready_when_complete() {
    let condition = |kind: &str| format!("{{type: {kind}, status: 'True', reason: Because}}");
    let ended = |kind: &str| format!("{{status: {{startTime: x, conditions: [{}]}}}}", condition(kind));
    check(
        "batch/v1",
        "Job",
        &[
            ("{}", progress("not started")),
            ("{status: {startTime: x, active: 1}}", progress("0 of 1 pods succeeded")),
            (
                "{spec: {completions: 3}, status: {startTime: x, succeeded: 1, failed: 2}}",
                progress("1 of 3 pods succeeded, 2 failed"),
            ),
            (&ended("Complete"), Ready),
            (&ended("Failed"), failed("failed: Because")),
            (
                &format!("{{spec: {{suspend: true}}, status: {{conditions: [{}]}}}}", condition("Suspended")),
                progress(SUSPENDED_EXTERNALLY),
            ),
        ],
    );
}

#[test]
fn replica_set_is_ready_with_exactly_desired_pods() {
    let status = |numbers: [i32; 4]| {
        let [total, labeled, available, ready] = numbers;
        let numbers = format!("replicas: {total}, fullyLabeledReplicas: {labeled}, availableReplicas: {available}");
        format!("{{spec: {{replicas: 2}}, status: {{{numbers}, readyReplicas: {ready}}}}}")
    };
    let failure = "{type: ReplicaFailure, status: 'True', message: no quota}";
    check(
        "apps/v1",
        "ReplicaSet",
        &[
            ("{}", progress("0 of 1 pods ready, 0 available, 0 total")),
            (&status([2, 2, 2, 2]), Ready),
            (&status([2, 2, 2, 1]), progress("1 of 2 pods ready, 2 available, 2 total")),
            (&status([2, 2, 1, 2]), progress("2 of 2 pods ready, 1 available, 2 total")),
            (&status([2, 1, 2, 2]), progress("2 of 2 pods ready, 2 available, 2 total")),
            (&status([3, 2, 2, 2]), progress("2 of 2 pods ready, 2 available, 3 total")),
            ("{spec: {replicas: 0}}", Ready),
            (&format!("{{spec: {{replicas: 0}}, status: {{conditions: [{failure}]}}}}"), progress("no quota")),
        ],
    );
}

#[test]
fn pvc_service_and_namespace_readiness() {
    check(
        "v1",
        "PersistentVolumeClaim",
        &[
            (
                "{status: {phase: Pending}}",
                progress(
                    "not bound: phase is 'Pending' and no storage class is set; set storageClassName or create a matching PersistentVolume",
                ),
            ),
            (
                "{spec: {storageClassName: fast}, status: {phase: Pending}}",
                progress(
                    "not bound (Pending): no volume of storage class 'fast' is available yet; check the claim's Events",
                ),
            ),
            ("{status: {phase: Bound}}", Ready),
        ],
    );
    check(
        "v1",
        "Service",
        &[
            ("{}", Ready),
            ("{spec: {type: NodePort}}", Ready),
            ("{spec: {type: LoadBalancer, clusterIP: 10.0.0.1}}", progress("load balancer has no address")),
            ("{spec: {type: LoadBalancer}, status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}", Ready),
            ("{spec: {type: LoadBalancer, externalIPs: [192.0.2.1]}}", Ready),
        ],
    );
    // The same kind name in another API group is a different kind.
    check("example.com/v1", "Service", &[("{spec: {type: LoadBalancer}}", Unchecked)]);
    let awaited_class = |more: &str| {
        let text = format!(
            "{{apiVersion: v1, kind: PersistentVolumeClaim, spec: {{storageClassName: fast}}, status: {{phase: Pending}}{more}}}"
        );
        class_if_awaiting_consumer(&crds::yaml::from_str(&text).unwrap()).map(ToOwned::to_owned)
    };
    assert_eq!(awaited_class("").as_deref(), Some("fast"));
    let used = ", metadata: {annotations: {volume.kubernetes.io/selected-node: n1}}";
    assert_eq!(awaited_class(used), None, "a consumer is scheduled, so the PVC must bind");
    check(
        "v1",
        "Namespace",
        &[
            ("{}", Ready),
            ("{status: {phase: Active}}", Ready),
            ("{status: {phase: Terminating}}", progress("being deleted")),
        ],
    );
}

#[test]
fn crd_is_ready_when_established() {
    let conditions = |conditions: &str| format!("{{status: {{conditions: [{conditions}]}}}}");
    let accepted = "{type: NamesAccepted, status: 'True'}";
    let established = conditions(&format!("{accepted}, {{type: Established, status: 'True'}}"));
    let installing = conditions(&format!("{accepted}, {{type: Established, status: 'False', reason: Installing}}"));
    let waiting = "not established yet";
    check(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        &[
            ("{}", progress(waiting)),
            (&conditions(accepted), progress(waiting)),
            (&installing, progress(waiting)),
            (&established, Ready),
            (&conditions("{type: Established, status: 'False', reason: NotAccepted}"), failed("NotAccepted")),
            (
                &conditions("{type: NamesAccepted, status: 'False', message: the name is taken}"),
                failed("the name is taken"),
            ),
        ],
    );
    for (text, expected) in [("{}", false), (installing.as_str(), false), (established.as_str(), true)] {
        assert_eq!(is_established(&crds::yaml::from_str(text).unwrap()), expected, "{text}");
    }
}

#[test]
fn rule_18_workloads_use_image_rollout_health_rules() {
    let not_observed = "kube-controller-manager has not observed the change yet";
    let half = ("updatedReplicas: 3", "updatedReplicas: 1");
    let partition = ("partition: 0", "partition: 2");
    let on_delete = ("type: RollingUpdate\n    rollingUpdate: {partition: 0}", "type: OnDelete");
    let manual_deletion = "1 of 3 pods updated, 3 available; OnDelete: the remaining pods must be deleted manually";
    let exceeded = (
        "status: \"True\", reason: NewReplicaSetAvailable",
        "status: \"False\", reason: ProgressDeadlineExceeded, message: it hangs",
    );
    let unobserved = ("observedGeneration: 3", "observedGeneration: 2");
    let deleted = ("  generation: 3", "  deletionTimestamp: '2026-01-01T00:00:00Z'");
    let rows: [Row<'_>; 11] = [
        (DEPLOYMENT, &[], Ready),
        (DEPLOYMENT, &[half], progress("1 of 3 pods updated, 3 available")),
        (DEPLOYMENT, &[half, exceeded], failed("1 of 3 pods updated, 3 available; it hangs")),
        (DEPLOYMENT, &[unobserved, exceeded], progress(not_observed)),
        (DEPLOYMENT, &[deleted], progress("being deleted")),
        (STATEFUL_SET, &[], Ready),
        (STATEFUL_SET, &[partition, half], Ready),
        (STATEFUL_SET, &[on_delete, half], held(manual_deletion)),
        (DAEMON_SET, &[], Ready),
        (DAEMON_SET, &[("numberAvailable: 2", "numberAvailable: 1")], progress("2 of 2 pods updated, 1 available")),
        (
            DEPLOYMENT,
            &[("containers:\n", "containers: 7\n      others:\n")],
            progress("cannot be parsed as an apps/v1 Deployment"),
        ),
    ];
    for (text, replacements, expected) in rows {
        assert_eq!(readiness(&fixture(text, replacements)), expected, "{replacements:?}");
    }
    let health_of =
        |replacements: &[(&str, &str)]| health(&Workload::from_json(&fixture(STATEFUL_SET, replacements)).unwrap());
    assert!(health_of(&[on_delete, half]).awaits_pod_deletion && health_of(&[partition, half]).observation.partial);
    assert_eq!(Workload::from_json(&fixture(DEPLOYMENT, &[("apps/v1", "apps/v1beta1")])), None);
    assert_eq!(Workload::from_json(&fixture(DEPLOYMENT, &[("kind: Deployment", "kind: ReplicaSet")])), None);
}

#[test]
fn rule_19_excluded_nodes_do_not_block_readiness() {
    let object = fixture(DAEMON_SET, &[("numberAvailable: 2", "numberAvailable: 1")]);
    let mut usable = Workload::from_json(&object).unwrap();
    usable.desired = 1;
    usable.updated = 1;
    usable.excluded_nodes = ["n2".to_owned()].into();
    assert_eq!(readiness_of(&object, Some(&health(&usable))), Ready);
    assert_eq!(readiness(&object).message(), Some("2 of 2 pods updated, 1 available"));
    assert_eq!(Ready.message(), None);
}
