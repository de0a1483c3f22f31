//! Installs `examples/flux-controllers` with the commands of `gitops.md`. The controllers' pods are simulated.

use crate::common::docs::{Shell, shell_blocks};
use crate::common::installed::InstalledFleet;
use crate::common::{EAST, gitops};

const GUIDE: &str = include_str!("../../../docs/guides/gitops.md");

#[tokio::test(flavor = "multi_thread")]
async fn rollout_installs_the_flux_controllers() {
    let fleet = InstalledFleet::empty("flux-install", &[EAST]).await;
    let shell = fleet.shell().await;
    copy_example(&shell).await;
    shell.run("kubectl apply --server-side -k deploy/hub").await;
    fleet.enroll(&fleet.members[0], &[]).await;

    let (_, section) = GUIDE.split_once("## Install the Flux controllers with a rollout\n").unwrap();
    shell.run(&shell_blocks(section)[0].replace("prod-eu,prod-us", EAST)).await;

    let member = fleet.members[0].kubectl();
    member.wait_for_resources(&["helmreleases", "helmrepositories", "ocirepositories"]).await.unwrap();
    for (name, resource) in [("source-controller", "helmcharts"), ("helm-controller", "helmreleases")] {
        let fields = "-o=jsonpath={.status.readyReplicas} {.spec.template.spec.serviceAccountName}";
        let state = member.ok(&["-n", "flux-system", "get", "deployment", name, fields]).await.unwrap();
        assert_eq!(state, format!("1 {name}"));
        let account = format!("--as=system:serviceaccount:flux-system:{name}");
        member.ok(&["get", resource, "--all-namespaces", &account]).await.unwrap();
        member.ok(&["-n", "flux-system", "auth", "can-i", "create", "leases", &account]).await.unwrap();
    }
    let get = ["-n", "flux-system", "get", "deployment", "helm-controller", "-o=jsonpath={..args}"];
    assert!(member.ok(&get).await.unwrap().contains(crate::helm_release::DEFAULT_ACCOUNT));
}

/// Copies the example, and replaces each URL with the same directory of the Go module. Fails if their versions differ.
async fn copy_example(shell: &Shell) {
    let copy = r#"mkdir examples; cp -r "$REPOSITORY/examples/flux-controllers" examples"#;
    shell.with_env("REPOSITORY", e2e::repository()).run(copy).await;
    for name in ["source-controller", "helm-controller"] {
        let module = gitops::module("flux", &format!("github.com/fluxcd/{name}")).await;
        let replace = r#"cd examples/flux-controllers
            cp -r "$MODULE/config" $NAME; chmod -R u+w $NAME
            sed -i "s|https://github.com/fluxcd/$NAME//config\(.*\)?ref=${MODULE##*@}$|$NAME\1|" kustomization.yaml
            ! grep "https://github.com/fluxcd/$NAME" kustomization.yaml"#;
        shell.with_env("NAME", name).with_env("MODULE", module).run(replace).await;
    }
}
