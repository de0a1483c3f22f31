use crds::WorkloadBaseline;
use serde_json::json;

use super::pulled::BeforeUpdate;
use super::*;
use crate::cluster::workload::fixtures::{DEPLOYMENT, workload};
use crate::health::footprint::Footprint;

const ROLLING: (&str, &str) = ("  replicas: 3\n  updated", "  replicas: 4\n  updated");

fn digest(build: char) -> String {
    format!("sha256:{}", build.to_string().repeat(64))
}

fn pod_set(replacements: &[(&str, &str)]) -> PodSet {
    Footprint::of_workload("shop", "web", &workload(DEPLOYMENT, replacements)).pod_sets.remove(0)
}

/// Returns a ready pod whose container `app` and init container `init` have this image and `imageID`.
fn pod(image: &str, id: &str) -> PodFacts {
    let status = |name| json!([{"name": name, "image": "", "imageID": id, "ready": true, "restartCount": 0}]);
    let pod = json!({
        "metadata": {"name": "web-0"},
        "spec": {"containers": [{"name": "app", "image": image}], "initContainers": [{"name": "init", "image": image}]},
        "status": {
            "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": status("app"),
            "initContainerStatuses": status("init"),
        },
    });
    PodFacts::of(&serde_json::from_value(pod).unwrap())
}

/// Returns one pod of `shop:v1` for each build.
fn pods(builds: &str) -> Vec<PodFacts> {
    builds.chars().map(|build| pod("shop:v1", &format!("docker.io/library/shop@{}", digest(build)))).collect()
}

fn record_app(pods: &[PodFacts]) -> ContainerBuild {
    record(&[], &[], &pod_set(&[]), pods).remove(0)
}

/// Judges the rollback of a workload that the update has replaced.
fn restore(build: &ContainerBuild, set: &PodSet, pods: &[PodFacts]) -> Verdict {
    judge(&ContainerBuild { replaced: true, ..build.clone() }, Check { is_restoring: true, rejected: &[] }, set, pods)
}

fn needs_pin() -> Verdict {
    Verdict::NeedsPin("web-0".to_owned())
}

#[test]
fn image_ids_of_all_runtimes_are_parsed() {
    let full = digest('a');
    let hex = "a".repeat(64);
    for (id, expected) in [
        (format!("docker.io/library/shop@{full}"), Some((&full, false))),
        (format!("mirror.example.com:5000/hub/shop@{full}"), Some((&full, false))),
        (format!("docker-pullable://shop@{full}"), Some((&full, false))),
        (format!("docker.io/library/import-2027-01-08@{full}"), Some((&full, true))),
        (full.clone(), Some((&hex, true))),
        (format!("docker://{full}"), Some((&hex, true))),
        (hex.clone(), Some((&hex, true))),
        (String::new(), None),
        ("shop:v1".to_owned(), None),
        (format!("shop@{hex}"), None),
        (format!("shop@sha256:{}", "/".repeat(64)), None),
    ] {
        let pod = pod("shop:v1", &id);
        assert_eq!(pod.builds.first().map(|build| (&build.digest, build.is_local)), expected, "{id}");
    }
}

#[test]
fn rule_30_most_common_build_of_each_container_is_recorded() {
    let set = pod_set(&[("init:v1", "shop:v1")]);
    let builds = record(&[], &[], &set, &pods("abb"));
    let found: Vec<_> = builds.iter().map(|build| (build.container.as_str(), build.digests.clone())).collect();
    let digests = vec![digest('b'), digest('a')];
    assert_eq!(found, [("app", digests.clone()), ("init", digests)]);
    let pinned = pod_set(&[("shop:v1", "shop:v1@sha256:a")]);
    assert_eq!(record(&[], &[], &pinned, &pods("aaa"))[0].image, "shop:v1");
    assert_eq!(
        record(&[], &[], &pod_set(&[("shop:v1", "shop:v2"), ROLLING]), &pods("aaa")),
        [],
        "pods of another image"
    );
}

#[test]
fn rule_30_observation_keeps_the_build_of_the_image_before() {
    let mut builds = Vec::new();
    for tag in ["shop:v1", "shop:v2", "shop:v3", "shop:v3"] {
        builds = record(&builds, &[], &pod_set(&[("shop:v1", tag)]), &[pod(tag, &format!("shop@{}", digest('a')))]);
    }
    builds.retain(|build| build.container == "app");
    assert_eq!(builds.iter().map(|build| build.image.as_str()).collect::<Vec<_>>(), ["shop:v3", "shop:v2"]);
}

#[test]
fn rule_30_only_a_pod_of_another_build_needs_a_pin() {
    let replacing = Verdict::Replacing("web-0".to_owned());
    for (case, before, edits, after, expected) in [
        ("the tag has not moved", "aaa", &[][..], "aaa", Verdict::Restored),
        ("no pod has started", "aaa", &[ROLLING], "", Verdict::Restored),
        ("the tag has moved", "aaa", &[], "bbb", needs_pin()),
        ("the first new pod shows it", "aaa", &[ROLLING], "b", needs_pin()),
        ("some old pods have survived", "aaa", &[], "aab", needs_pin()),
        ("all old pods have survived beside a canary", "aaa", &[ROLLING], "aaab", replacing),
        ("two architectures", "aab", &[], "abb", Verdict::Restored),
        ("two architectures, of which one has started", "aab", &[ROLLING], "b", Verdict::Restored),
        ("one old pod had the new build", "aab", &[], "bbb", needs_pin()),
    ] {
        assert_eq!(restore(&record_app(&pods(before)), &pod_set(edits), &pods(after)), expected, "{case}");
    }
}

#[test]
fn rule_30_pinned_build_is_restored_once_the_other_pods_are_gone() {
    let build = ContainerBuild { pinned: true, replaced: true, ..record_app(&pods("aaa")) };
    let image = build.pinned_image().unwrap();
    let pinned = pod_set(&[("shop:v1", &image)]);
    assert!(applies_to(&build, &pinned) && !applies_to(&build, &pod_set(&[("shop:v1", "shop:v0")])));
    assert_eq!(restore(&build, &pinned, &pods("ab")), Verdict::Replacing("web-0".to_owned()));
    assert_eq!(restore(&build, &pinned, &[pod(&image, &format!("shop@{}", digest('c')))]), Verdict::Restored);
    // The template belongs to Argo CD or Flux.
    assert_eq!(restore(&build, &pod_set(&[]), &pods("bbb")), Verdict::Blocked("web-0".to_owned()));
}

#[test]
fn rule_30_local_id_is_compared_but_never_pinned() {
    let local = |build| [pod("shop:v1", &digest(build))];
    let build = record_app(&local('a'));
    let set = pod_set(&[]);
    assert_eq!(restore(&build, &set, &local('a')), Verdict::Restored);
    assert_eq!(restore(&build, &set, &local('b')), Verdict::Blocked("web-0".to_owned()));
    assert_eq!(restore(&build, &set, &pods("bbb")), Verdict::Restored);
    assert_eq!(restore(&record_app(&pods("aaa")), &set, &local('b')), Verdict::Restored);
}

#[test]
fn rule_30_image_that_admission_rewrites_in_the_pods_is_pinned_in_the_template() {
    let mirrored = |build| [pod("mirror/shop:v1", &format!("mirror/shop@{}", digest(build)))];
    let build = record_app(&mirrored('a'));
    assert_eq!((build.image.as_str(), restore(&build, &pod_set(&[]), &mirrored('b'))), ("shop:v1", needs_pin()));
}

#[test]
fn rule_30_workload_that_the_release_left_unchanged_is_not_judged() {
    let mut builds = [record_app(&pods("aaa"))];
    let set = pod_set(&[]);
    mark_replaced(&mut builds, std::slice::from_ref(&set));
    let check = Check { is_restoring: true, rejected: &[] };
    assert_eq!(judge(&builds[0], check, &set, &pods("bbb")), Verdict::Restored);
    mark_replaced(&mut builds, &[pod_set(&[("proxy:v1", "proxy:v2")])]);
    assert_eq!(judge(&builds[0], check, &set, &pods("bbb")), needs_pin());
}

fn rejected(build: char) -> ImageBuild {
    ImageBuild { digest: digest(build), ..record_app(&pods("a")).main_build().unwrap() }
}

#[test]
fn rule_30_confirmed_workload_may_run_any_build_but_a_rejected_one() {
    let build = record_app(&pods("aaa"));
    let check = Check { is_restoring: false, rejected: &[rejected('a'), rejected('b')] };
    let set = pod_set(&[]);
    for (after, expected, found) in [("aac", Verdict::Restored, 0), ("aab", needs_pin(), 1)] {
        assert_eq!(judge(&build, check, &set, &pods(after)), expected);
        assert_eq!(check.find_rejected(std::slice::from_ref(&build), &set, &pods(after)).len(), found);
    }
    assert_eq!(check.find_rejected(&[], &set, &pods("bbb")).len(), 1, "without a record");
}

#[test]
fn rule_30_observation_of_a_rejected_build_keeps_the_earlier_record() {
    let earlier = [record_app(&pods("aaa"))];
    for earlier in [&earlier[..], &[]] {
        let mut builds = record(earlier, &[rejected('b')], &pod_set(&[]), &pods("bbb"));
        builds.retain(|build| build.container == "app");
        assert_eq!(builds, earlier);
    }
}

#[test]
fn rule_30_update_reports_the_builds_that_it_has_pulled() {
    let old = [ContainerBuild { replaced: true, ..record_app(&pods("aaa")) }];
    let pulled = |image: &str, build, edit: fn(&mut RunningBuild)| {
        let mut pods = [pod(image, &format!("shop@{}", digest(build)))];
        edit(&mut pods[0].builds[1]);
        let before =
            BeforeUpdate { builds: &old, baseline: &WorkloadBaseline::default(), until: 0, had_other_images: false };
        let found = pulled::list(before, &pod_set(&[("shop:v1", image)]), &pods);
        found.first().map(|build| (build.changed, build.ambiguous))
    };
    assert_eq!(pulled("shop:v2", 'b', |_| ()), Some((true, false)));
    assert_eq!(pulled("shop:v2", 'a', |_| ()), Some((false, true)), "the old build under a new tag");
    assert_eq!(pulled("shop:v2", 'b', |build| build.may_be_of_platform = true), Some((true, true)));
    assert_eq!(pulled("shop:v2", 'b', |build| build.image = "mirror/shop:v2".to_owned()), Some((true, true)));
    assert_eq!(pulled("shop:v1", 'b', |_| ()), None, "a node's cache");
    assert_eq!(pulled("shop:v1", 'b', |build| build.pulls_always = true), Some((true, false)));
    assert_eq!(pulled("shop:v1", 'a', |build| build.pulls_always = true), Some((false, false)));
}

#[test]
fn rule_30_update_is_not_blamed_for_a_sidecar_or_for_the_cache_of_a_node() {
    let old = [ContainerBuild { replaced: true, ..record_app(&pods("aaa")) }];
    assert!(pulled::changes_images(&old, &[pod_set(&[("shop:v1", "shop:v2")])]));
    assert!(!pulled::changes_images(&old, &[pod_set(&[])]));
    let before =
        BeforeUpdate { builds: &old, baseline: &WorkloadBaseline::default(), until: 0, had_other_images: true };
    let mut pods = pods("b");
    assert!(pulled::list(BeforeUpdate { builds: &[], ..before }, &pod_set(&[]), &pods)[0].ambiguous);
    pods[0].builds[1].pulls_always = true;
    assert!(!pulled::list(before, &pod_set(&[]), &pods)[0].changed);
}
