//! Tests of what is said of objects of each kind, in tables.

use super::super::super::health::health;
use super::super::super::workload::fixtures::{DAEMON_SET, DEPLOYMENT, STATEFUL_SET, fixture};
use super::super::kind_rules::awaits_consumer;
use super::Readiness::{Failed, Held, InProgress, Ready, Unchecked};
use super::*;

fn progress(message: &str) -> Readiness {
    InProgress(message.to_owned())
}

fn held(message: &str) -> Readiness {
    Held(message.to_owned())
}

fn failed(message: &str) -> Readiness {
    Failed(message.to_owned())
}

/// Checks what is said of objects of one kind; each row has what is in one beside that, as YAML on one line.
fn check(api_version: &str, kind: &str, rows: &[(&str, Readiness)]) {
    for (text, expected) in rows {
        let mut object: Value = crds::yaml::from_str(text).unwrap();
        object["apiVersion"] = api_version.into();
        object["kind"] = kind.into();
        assert_eq!(readiness(&object), *expected, "{kind} {text}");
    }
}

/// A fixture, what is replaced in it, and what is said of that.
type Row<'a> = (&'a str, &'a [(&'a str, &'a str)], Readiness);

#[test]
fn an_unknown_kind_goes_by_its_usual_conditions_and_without_them_nobody_can_say() {
    let conditions = |conditions: &str| format!("{{status: {{conditions: [{conditions}]}}}}");
    let unseen = "its controller has not reacted to the change yet";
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
            (&format!("{{{old}}}}}"), progress(unseen)),
            (
                "{metadata: {generation: 2}, spec: {suspend: true}, status: {observedGeneration: '1'}}",
                progress(BY_OTHERS),
            ),
            ("{metadata: {deletionTimestamp: '2026-01-01T00:00:00Z'}}", progress("it is being deleted")),
            (&ready("True"), Ready),
            (&ready("False"), progress("no door")),
            (&ready("Unknown"), progress("no door")),
            (&conditions("{type: Ready, status: 'False', reason: NoDoor}"), progress("NoDoor")),
            (&conditions("{type: Ready, status: 'False'}"), progress("its condition Ready is False")),
            (&conditions("{type: Available, status: 'False'}"), progress("its condition Available is False")),
            (&conditions("{type: Ready, status: 'True'}, {type: Synced, status: 'False'}"), Ready),
            (&conditions("{type: Odd, status: 'False'}"), Unchecked),
            (&conditions("{type: Stalled, status: 'True', message: no wood}"), failed("no wood")),
            (&conditions("{type: Reconciling, status: 'True', message: saws}"), progress("saws")),
            (
                &conditions("{type: Ready, status: 'True'}, {type: Reconciling, status: 'True', message: saws}"),
                progress("saws"),
            ),
            (&format!("{{{old}, conditions: [{{type: Stalled, status: 'True'}}]}}}}"), progress(unseen)),
            (
                "{metadata: {generation: 2}, status: {conditions: [{type: Ready, status: 'True', observedGeneration: 1}]}}",
                progress("its condition Ready is of before the change"),
            ),
        ],
    );
}

#[test]
fn what_only_holds_data_is_applied_and_not_checked() {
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
fn autoscalers_and_budgets_work_when_their_controllers_say_so() {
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
            (&pods(1), progress("1 of 2 pods are healthy")),
            (&pods(2), Ready),
            // The workload is parked at 0 replicas.
            ("{status: {observedGeneration: 1, currentHealthy: 0, desiredHealthy: 1, expectedPods: 0}}", Ready),
            (unsynced, progress("no scale")),
        ],
    );
}

#[test]
fn kinds_of_argo_work_when_what_they_bring_does() {
    let rollout = |phase: &str| {
        format!(
            "{{metadata: {{generation: 2}}, status: {{observedGeneration: '2', phase: {phase}, message: CanaryPauseStep}}}}"
        )
    };
    let silent = "its controller has not said yet how it is";
    check(
        "argoproj.io/v1alpha1",
        "Rollout",
        &[
            ("{}", progress(silent)),
            (
                "{metadata: {generation: 2}, status: {observedGeneration: '1', phase: Healthy}}",
                progress("its controller has not reacted to the change yet"),
            ),
            (&rollout("Healthy"), Ready),
            (&rollout("Paused"), held("it is Paused: CanaryPauseStep")),
            (&rollout("Degraded"), failed("it is Degraded: CanaryPauseStep")),
        ],
    );
    let application = |compared: &str, sync: &str, health: &str, operation: &str| {
        let source = |revision: &str| format!("{{repoURL: a, path: b, targetRevision: {revision}}}");
        format!(
            "{{spec: {{source: {}}}, status: {{sync: {{status: {sync}, comparedTo: {{source: {}}}}}, health: {{status: {health}}}, \
             operationState: {{phase: {operation}, message: said}}}}}}",
            source("v2"),
            source(compared)
        )
    };
    check(
        "argoproj.io/v1alpha1",
        "Application",
        &[
            ("{}", progress("Argo CD has not looked at it yet")),
            (&application("v1", "Synced", "Healthy", "Succeeded"), progress("Argo CD has not compared its source yet")),
            (&application("v2", "Synced", "Healthy", "Succeeded"), Ready),
            (&application("v2", "OutOfSync", "Healthy", "Succeeded"), progress("it is OutOfSync and Healthy: said")),
            (&application("v2", "OutOfSync", "Missing", "Failed"), failed("its sync has failed: said")),
            (&application("v2", "Synced", "Degraded", "Succeeded"), failed("it is Degraded: said")),
            (&application("v2", "Synced", "Suspended", "Succeeded"), Ready),
        ],
    );
}

#[test]
fn an_application_whose_manifests_are_rendered_first_is_compared_with_the_branch_that_has_them() {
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
    let before = || progress("Argo CD has not compared its source yet");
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
fn an_application_waits_for_a_person_only_where_an_update_in_it_can_pause() {
    let application = |resource: &str| {
        format!("{{status: {{sync: {{status: Synced}}, health: {{status: Suspended}}, resources: [{{{resource}}}]}}}}")
    };
    let paused = || held("it is Suspended: an update in it is paused");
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
fn kinds_of_other_projects_go_by_their_table() {
    let silent = "its controller has not said yet how it is";
    let said = |kind: &str, status: &str| {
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
            &[("{}", progress(silent)), (&said("Ready", "True"), Ready), (&said("Ready", "False"), progress("no"))],
        );
    }
    let both = |first: &str, second: &str| {
        let condition = |kind: &str| format!("{{type: {kind}, status: 'True', message: {kind}}}");
        format!("{{status: {{conditions: [{}, {}]}}}}", condition(first), condition(second))
    };
    // One that is being renewed is valid all the while.
    check("cert-manager.io/v1", "Certificate", &[(&both("Ready", "Issuing"), Ready)]);
    // An autoscaler adds machines.
    check("cluster.x-k8s.io/v1beta2", "MachineDeployment", &[(&both("Available", "ScalingUp"), Ready)]);
    let scales = both("Available", "ScalingUp");
    check("controlplane.cluster.x-k8s.io/v1beta2", "KubeadmControlPlane", &[(&scales, progress("ScalingUp"))]);
    check("cert-manager.io/v1", "CertificateRequest", &[(&said("Denied", "True"), failed("no"))]);
    check("cluster.x-k8s.io/v1beta2", "MachineDeployment", &[(&said("RollingOut", "True"), progress("no"))]);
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
            ("{}", progress(silent)),
            (&pods(3, 3, 3), Ready),
            (&pods(1, 1, 3), Ready),
            (&pods(3, 2, 3), progress("2 of 3 pods updated")),
            // A status leaves zeros out.
            ("{spec: {replicas: 0}, status: {observedGeneration: 1}}", Ready),
            (&pods(3, 3, 2), progress("2 of 3 pods available")),
        ],
    );
}

#[test]
fn a_pod_is_ready_when_it_says_so_or_has_done_its_work() {
    let container = |phase: &str, state: &str| {
        format!(
            "{{metadata: {{name: a, namespace: shop}}, status: {{phase: {phase}, containerStatuses: [{{name: app, image: a, imageID: '', \
             ready: false, restartCount: 0, state: {state}}}]}}}}"
        )
    };
    let ended = container("Failed", "{terminated: {exitCode: 1, reason: Error}}");
    let ended_badly =
        "it has a container 'app' that ended with exit code 1; its log, in its cluster: kubectl logs -n shop a -c app";
    let looping = container("Running", "{waiting: {reason: CrashLoopBackOff, message: back-off}}");
    let evicted = "{status: {phase: Failed, reason: Evicted, message: 'The node was low on resource: memory.'}}";
    let unscheduled = "{type: PodScheduled, status: 'False', reason: Unschedulable, message: no node fits}";
    check(
        "v1",
        "Pod",
        &[
            ("{}", progress("nobody has looked at it yet")),
            ("{status: {phase: Running, conditions: [{type: Ready, status: 'True'}]}}", Ready),
            (
                "{status: {phase: Running, conditions: [{type: Ready, status: 'False'}]}}",
                progress("it runs, but is not ready"),
            ),
            (&looping, failed("it has a container 'app' that waits: CrashLoopBackOff: back-off")),
            ("{status: {phase: Pending}}", progress("it has not started yet")),
            (
                &format!("{{status: {{phase: Pending, conditions: [{unscheduled}]}}}}"),
                progress("it is on no node: no node fits"),
            ),
            ("{status: {phase: Succeeded}}", Ready),
            ("{status: {phase: Failed}}", failed("it has failed")),
            (evicted, failed("it has failed: Evicted: The node was low on resource: memory.")),
            (&ended, failed(ended_badly)),
            ("{status: {phase: Unknown}}", progress("its phase is 'Unknown'")),
        ],
    );
}

#[test]
fn a_job_is_ready_when_it_is_complete() {
    let condition = |kind: &str| format!("{{type: {kind}, status: 'True', reason: Because}}");
    let ended = |kind: &str| format!("{{status: {{startTime: x, conditions: [{}]}}}}", condition(kind));
    check(
        "batch/v1",
        "Job",
        &[
            ("{}", progress("it has not started")),
            ("{status: {startTime: x, active: 1}}", progress("0 of 1 pods have succeeded")),
            (
                "{spec: {completions: 3}, status: {startTime: x, succeeded: 1, failed: 2}}",
                progress("1 of 3 pods have succeeded, 2 failed"),
            ),
            (&ended("Complete"), Ready),
            (&ended("Failed"), failed("it has failed: Because")),
            (
                &format!("{{spec: {{suspend: true}}, status: {{conditions: [{}]}}}}", condition("Suspended")),
                progress(BY_OTHERS),
            ),
        ],
    );
}

#[test]
fn a_replica_set_is_ready_when_all_its_pods_are_and_no_more() {
    let status = |numbers: [i32; 4]| {
        let [total, labelled, available, ready] = numbers;
        let numbers = format!("replicas: {total}, fullyLabeledReplicas: {labelled}, availableReplicas: {available}");
        format!("{{spec: {{replicas: 2}}, status: {{{numbers}, readyReplicas: {ready}}}}}")
    };
    let failure = "{type: ReplicaFailure, status: 'True', message: no quota}";
    check(
        "apps/v1",
        "ReplicaSet",
        &[
            ("{}", progress("0 of 1 pods ready, 0 available, 0 there")),
            (&status([2, 2, 2, 2]), Ready),
            (&status([2, 2, 2, 1]), progress("1 of 2 pods ready, 2 available, 2 there")),
            (&status([2, 2, 1, 2]), progress("2 of 2 pods ready, 1 available, 2 there")),
            (&status([2, 1, 2, 2]), progress("2 of 2 pods ready, 2 available, 2 there")),
            (&status([3, 2, 2, 2]), progress("2 of 2 pods ready, 2 available, 3 there")),
            ("{spec: {replicas: 0}}", Ready),
            (&format!("{{spec: {{replicas: 0}}, status: {{conditions: [{failure}]}}}}"), progress("no quota")),
        ],
    );
}

#[test]
fn claims_services_and_namespaces_go_by_one_field_each() {
    check(
        "v1",
        "PersistentVolumeClaim",
        &[
            (
                "{status: {phase: Pending}}",
                progress("it is not bound: its phase is 'Pending', and it has no storage class"),
            ),
            (
                "{spec: {storageClassName: fast}, status: {phase: Pending}}",
                progress("it is not bound: its phase is 'Pending', its storage class 'fast'"),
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
            ("{spec: {type: LoadBalancer, clusterIP: 10.0.0.1}}", progress("its load balancer has no address")),
            ("{spec: {type: LoadBalancer}, status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}", Ready),
            ("{spec: {type: LoadBalancer, externalIPs: [192.0.2.1]}}", Ready),
        ],
    );
    // A kind of that name in another API group is another kind.
    check("example.com/v1", "Service", &[("{spec: {type: LoadBalancer}}", Unchecked)]);
    let waits = |more: &str| {
        let text = format!(
            "{{apiVersion: v1, kind: PersistentVolumeClaim, spec: {{storageClassName: fast}}, status: {{phase: Pending}}{more}}}"
        );
        awaits_consumer(&crds::yaml::from_str(&text).unwrap()).map(ToOwned::to_owned)
    };
    assert_eq!(waits("").as_deref(), Some("fast"));
    let used = ", metadata: {annotations: {volume.kubernetes.io/selected-node: n1}}";
    assert_eq!(waits(used), None, "its pod is there, and it is to be bound");
    check(
        "v1",
        "Namespace",
        &[
            ("{}", Ready),
            ("{status: {phase: Active}}", Ready),
            ("{status: {phase: Terminating}}", progress("it is being deleted")),
        ],
    );
}

#[test]
fn a_definition_is_ready_when_its_kind_is_served() {
    let conditions = |conditions: &str| format!("{{status: {{conditions: [{conditions}]}}}}");
    let accepted = "{type: NamesAccepted, status: 'True'}";
    let established = conditions(&format!("{accepted}, {{type: Established, status: 'True'}}"));
    let installing = conditions(&format!("{accepted}, {{type: Established, status: 'False', reason: Installing}}"));
    let waiting = "the API server does not serve its kind yet";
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
fn semantics_18_workloads_are_judged_by_the_rules_for_images() {
    let seen_by = "the member's controller-manager has not reacted to the change yet";
    let half = ("updatedReplicas: 3", "updatedReplicas: 1");
    let partition = ("partition: 0", "partition: 2");
    let on_delete = ("type: RollingUpdate\n    rollingUpdate: {partition: 0}", "type: OnDelete");
    let owner = "1 of 3 pods updated, 3 available; OnDelete: the others stay until their owner deletes them";
    let exceeded = (
        "status: \"True\", reason: NewReplicaSetAvailable",
        "status: \"False\", reason: ProgressDeadlineExceeded, message: it hangs",
    );
    let unseen = ("observedGeneration: 3", "observedGeneration: 2");
    let deleted = ("  generation: 3", "  deletionTimestamp: '2026-01-01T00:00:00Z'");
    let rows: [Row<'_>; 11] = [
        (DEPLOYMENT, &[], Ready),
        (DEPLOYMENT, &[half], progress("1 of 3 pods updated, 3 available")),
        (DEPLOYMENT, &[half, exceeded], failed("1 of 3 pods updated, 3 available; it hangs")),
        (DEPLOYMENT, &[unseen, exceeded], progress(seen_by)),
        (DEPLOYMENT, &[deleted], progress("it is being deleted")),
        (STATEFUL_SET, &[], Ready),
        (STATEFUL_SET, &[partition, half], Ready),
        (STATEFUL_SET, &[on_delete, half], held(owner)),
        (DAEMON_SET, &[], Ready),
        (DAEMON_SET, &[("numberAvailable: 2", "numberAvailable: 1")], progress("2 of 2 pods updated, 1 available")),
        (
            DEPLOYMENT,
            &[("containers:\n", "containers: 7\n      others:\n")],
            progress("it can't be read as a Deployment of apps/v1"),
        ),
    ];
    for (text, replacements, expected) in rows {
        assert_eq!(readiness(&fixture(text, replacements)), expected, "{replacements:?}");
    }
    let judge = |replacements: &[(&str, &str)]| health(&workload(&fixture(STATEFUL_SET, replacements)).unwrap());
    assert!(judge(&[on_delete, half]).awaits_owner && judge(&[partition, half]).observation.partial);
    assert_eq!(workload(&fixture(DEPLOYMENT, &[("apps/v1", "apps/v1beta1")])), None);
    assert_eq!(workload(&fixture(DEPLOYMENT, &[("kind: Deployment", "kind: ReplicaSet")])), None);
}

#[test]
fn semantics_19_nodes_that_are_left_out_are_not_waited_for() {
    let object = fixture(DAEMON_SET, &[("numberAvailable: 2", "numberAvailable: 1")]);
    let mut usable = workload(&object).unwrap();
    (usable.desired, usable.updated, usable.left_out) = (1, 1, 1);
    assert_eq!(readiness_of(&object, Some(&health(&usable))), Ready);
    assert_eq!(readiness(&object).message(), Some("2 of 2 pods updated, 1 available"));
    assert_eq!(Ready.message(), None);
}
