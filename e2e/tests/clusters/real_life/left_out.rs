//! Fields that a manifest leaves out go back to their defaults, or stay with whoever they belong to.

use super::{MEMBERS, found, on_members, succeeds};
use crate::common::{eventually, kubectl};
use e2e::playground::Playground;

/// The namespaces of these cases.
pub(super) const NAMESPACES: [&str; 3] = ["defaults", "sized", "injected"];

/// The arguments of a dry run that the policy changes once it is in effect.
const MAKE: [&str; 8] =
    ["create", "deployment", "made", "--namespace=injected", "--image=x", "--dry-run=server", "-o", "yaml"];

pub(super) async fn what_kubectl_had_set_goes_back_to_its_default(playground: &Playground) {
    on_members(playground, include_str!("defaults-before.yaml")).await;
    succeeds(playground, "defaults", 1, include_str!("defaults.yaml")).await;
    let service = "{.spec.type} {.spec.sessionAffinity} {.spec.ports[0].targetPort}";
    assert_eq!(found(playground, "defaults", "service/app", service).await, ["ClusterIP None 80"; 2]);
    let strategy = "{.spec.strategy.type} {.spec.revisionHistoryLimit}";
    assert_eq!(found(playground, "defaults", "deployment/app", strategy).await, ["RollingUpdate 10"; 2]);
    let pod = "{.spec.template.spec.dnsPolicy} {.spec.template.spec.terminationGracePeriodSeconds} \
               {.spec.template.spec.containers[0].imagePullPolicy}{.spec.template.spec.nodeName}";
    assert_eq!(found(playground, "defaults", "deployment/app", pod).await, ["ClusterFirst 30 IfNotPresent"; 2]);
}

pub(super) async fn the_size_of_a_custom_resource_stays(playground: &Playground) {
    let first = include_str!("sized.yaml");
    succeeds(playground, "sized", 1, first).await;
    let next = first.replace("{size: 6, version: one}", "{version: two}");
    succeeds(playground, "sized", 2, &next).await;
    assert_eq!(found(playground, "sized", "cache/main", "{.spec.size} {.spec.version}").await, ["6 two"; 2]);
}

pub(super) async fn a_container_that_a_policy_adds_when_an_object_is_made_stays(playground: &Playground) {
    on_members(playground, include_str!("injected-policy.yaml")).await;
    let first = include_str!("injected.yaml");
    for member in MEMBERS {
        let member = kubectl(playground, member);
        eventually("the policy to take effect", || async {
            let made = member.ok(&MAKE).await?;
            Ok(if made.contains("proxy") { Ok(()) } else { Err(made) })
        })
        .await;
    }
    succeeds(playground, "injected", 1, first).await;
    succeeds(playground, "injected", 2, &first.replace("app:v1", "app:v2")).await;
    let images = "{.spec.template.spec.containers[*].image}";
    let expected = "registry.example.com/proxy:v1 registry.example.com/app:v2";
    assert_eq!(found(playground, "injected", "deployment/made", images).await, [expected; 2]);
}
