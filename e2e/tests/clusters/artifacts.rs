//! Rollouts of OCI artifacts from a real registry.

use crds::{Artifact, ClusterScopeRolloutStatus, Manifest, Phase};
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::kubectl::Kubectl;
use e2e::part::{Part, Readiness};
use e2e::pki::CertificateAuthority;
use e2e::playground::Playground;
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use serde_json::{Value, json};

use crate::common::docs::Shell;
use crate::common::{
    BAD, EAST, V1, V2, V3, WEST, apply, assert_fails, assets, controllers, eventually, kubectl_on, member_kubectl,
    rollout_of, shared, wait_for_output, wait_for_phase, wait_for_reason, wait_for_run, wait_for_status,
};

const AT_ONCE: &str = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
const EAST_FIRST: &str = "{canary: {steps: [{setWeight: 50, approval: Required}], soak: 0}}";

fn rollout(name: &str, artifact: &Artifact, strategy: &str) -> String {
    rollout_of(name, &format!("targetClusters: [{EAST}, {WEST}]"), &format!("artifact: {}", json!(artifact)), strategy)
}

fn config_map(namespace: &str, name: &str) -> Manifest {
    Manifest(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": namespace, "name": name}}))
}

fn in_shop(artifact: Artifact) -> Artifact {
    Artifact { namespaces: ["shop".to_owned()].into(), kinds: [].into(), ..artifact }
}

/// Publishes a Deployment with the given image, and a `ConfigMap` that is named after the image's tag.
async fn push_release(playground: &Playground, image: &str) -> Artifact {
    let labels = json!({"app": "packaged"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": image}]}});
    let deployment = Manifest(json!({"apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"namespace": "shop", "name": "packaged", "labels": labels},
        "spec": {"selector": {"matchLabels": labels}, "template": template}}));
    let mut settings = config_map("shop", tag(image));
    settings.0["metadata"]["labels"] = labels;
    playground.registry().push("shop/packaged", &[deployment, settings]).await.unwrap()
}

fn tag(image: &str) -> &str {
    image.rsplit(':').next().unwrap()
}

async fn wait_for_release(playground: &Playground, image: &str) {
    let format = "-o=jsonpath={.items[*].metadata.name} {.items[*].spec.template.spec.containers[0].image}";
    let get = ["get", "deployments,configmaps", "-n=shop", "-l=app=packaged", format];
    for member in [EAST, WEST] {
        wait_for_output(&member_kubectl(playground, member), &get, &format!("packaged {} {image}", tag(image))).await;
    }
}

/// Publishes the `layer.tgz` that a script creates in a directory with `app/a.yaml`.
async fn push_archive(playground: &Playground, script: &str) -> Artifact {
    let dir = TestDir::new("artifact").unwrap();
    let setup = format!("mkdir app; echo '{}' > app/a.yaml", config_map("shop", "from-archive").0);
    Shell::new(dir.path(), &[]).run(&format!("{setup}; {script}")).await;
    let layer = std::fs::read(dir.path().join("layer.tgz")).unwrap();
    in_shop(playground.registry().push_layer("shop/archive", layer).await.unwrap())
}

async fn wait_for_refusal(playground: &Playground, name: &str, reason: &str, cause: &str) {
    let is_refused = |status: &ClusterScopeRolloutStatus| {
        let accepted = status.conditions.iter().find(|condition| condition.type_ == "Accepted");
        accepted.is_some_and(|found| found.status == "False" && found.reason == reason && found.message.contains(cause))
    };
    let status = wait_for_status(playground, name, &format!("to report {reason}: {cause}"), is_refused).await;
    eprintln!("{name}: {}", status.waiting_on.map(|waiting| waiting.message).unwrap_or_default());
}

async fn allow_registry(playground: &Playground, entry: Value) {
    playground.configure(|config| config["registries"].as_array_mut().unwrap().push(entry)).await.unwrap();
}

#[tokio::test]
async fn yaml_is_read_as_kubectl_reads_it() {
    let dir = TestDir::new("yaml").unwrap();
    let kubeconfig = dir.path().join("kubeconfig");
    std::fs::write(&kubeconfig, "").unwrap();
    let kubectl = Kubectl::new(assets().await.path(Tool::Kubectl), &kubeconfig);
    let text = include_str!("cases/yaml-dialect.yaml");
    let print = ["patch", "--local", "--type=merge", "--patch={}", "-o=json", "-f=-"];
    let printed = kubectl.ok_with_input(&print, text).await.unwrap();
    let expected: Vec<Value> = serde_json::Deserializer::from_str(&printed).into_iter().map(Result::unwrap).collect();
    let parsed: Vec<Value> = oci_artifact::parse_manifests(text).map(|manifest| manifest.unwrap().0).collect();
    assert_eq!(json!(parsed).to_string(), json!(expected).to_string());
}

#[test]
fn rollback_and_undo_need_no_registry_even_under_a_new_leader() {
    shared::REPLICATED.run(async |playground| {
        let (name, plugin) = ("packaged", playground.plugin());
        for (run, image) in [(1, V1), (2, V2)] {
            let artifact = push_release(playground, image).await;
            assert_eq!(push_release(playground, image).await, artifact, "the digest is reproducible");
            apply(playground, &rollout(name, &artifact, AT_ONCE)).await;
            wait_for_run(playground, name, run, Phase::Succeeded).await;
            wait_for_release(playground, image).await;
        }

        // A broken revision is rolled back by another leader.
        let unpulled = push_release(playground, V3).await;
        apply(playground, &rollout(name, &push_release(playground, BAD).await, EAST_FIRST)).await;
        let get = ["get", "deployment/packaged", "-n=shop", "-o=jsonpath={..image}"];
        wait_for_output(&member_kubectl(playground, EAST), &get, BAD).await;
        playground.stop_part("registry").await.unwrap();
        playground.kill_part(&controllers::leader(playground).await).await.unwrap();
        plugin.ok(&["abort", name, "--reason=broken"]).await.unwrap();
        wait_for_run(playground, name, 3, Phase::RolledBack).await;
        wait_for_release(playground, V2).await;

        // No replica has an artifact in memory, and the spec names one that cannot be pulled.
        apply(playground, &rollout(name, &unpulled, AT_ONCE)).await;
        controllers::stop_all(playground).await;
        controllers::start_all(playground).await;
        wait_for_refusal(playground, name, "ArtifactUnavailable", "registry request failed").await;
        for image in [V2, V1] {
            plugin.ok(&["undo", name]).await.unwrap();
            wait_for_phase(playground, name, Phase::Succeeded).await;
            wait_for_release(playground, image).await;
        }

        // The pull is retried. Afterward, the run reaches further members without the registry.
        apply(playground, &rollout(name, &unpulled, EAST_FIRST)).await;
        wait_for_refusal(playground, name, "ArtifactUnavailable", "registry request failed").await;
        playground.start_part("registry").await.unwrap();
        wait_for_reason(playground, name, "Approval").await;
        playground.stop_part("registry").await.unwrap();
        playground.kill_part(&controllers::leader(playground).await).await.unwrap();
        plugin.ok(&["approve", name]).await.unwrap();
        wait_for_phase(playground, name, Phase::Succeeded).await;
        wait_for_release(playground, V3).await;
    });
}

/// Publishes an artifact, and then changes its OCI manifest in the registry's storage.
async fn push_corrupted(playground: &Playground) -> Artifact {
    let artifact = playground.registry().push("shop/corrupted", &[config_map("shop", "corrupted")]).await.unwrap();
    let hex = artifact.digest.trim_start_matches("sha256:");
    let file = playground.dir().join(format!("registry/docker/registry/v2/blobs/sha256/{}/{hex}/data", &hex[..2]));
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("1970", "1971")).unwrap();
    artifact
}

#[test]
#[ignore = "make test-long"]
fn bad_artifact_changes_no_member_and_delays_no_other_rollout() {
    shared::TWO.run(async |playground| {
        let archive = async |script: &str| push_archive(playground, script).await;
        let good = archive("echo text > app/README.md; echo 'resources: [a.yaml]' > app/kustomization.yaml; tar czf layer.tgz -C app .").await;
        // This registry accepts connections and never responds.
        let hanging = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("oci://{}/shop", hanging.local_addr().unwrap());
        allow_registry(playground, json!({"url": url, "plainHttp": true})).await;
        for number in 0..6 {
            let artifact = Artifact { url: url.clone(), ..good.clone() };
            apply(playground, &rollout(&format!("hanging-{number}"), &artifact, AT_ONCE)).await;
        }
        let _connection = tokio::time::timeout(crate::common::TIMEOUT, hanging.accept()).await.unwrap();

        let push = async |manifest: Manifest| in_shop(playground.registry().push("shop/bad", &[manifest]).await.unwrap());
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
        let list = json!({"apiVersion": "v1", "kind": "List", "metadata": {"namespace": "shop", "name": "list"},
            "items": [config_map("pay", "hidden")]});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "shop", "name": "login"},
            "stringData": {"password": "hunter2"}});
        let (unavailable, invalid) = ("ArtifactUnavailable", "Invalid");
        let cases = [
            ("missing", Artifact { digest: format!("sha256:{:064}", 0), ..good.clone() }, unavailable, "not found"),
            ("corrupted", push_corrupted(playground).await, unavailable, "digest mismatch"),
            ("foreign", Artifact { url: "oci://127.0.0.1:1/a".to_owned(), ..good.clone() }, unavailable, "allowed registry"),
            ("bomb", archive("truncate -s 64M app/b.yaml; tar czf layer.tgz app").await, invalid, "when decompressed"),
            ("traversal", archive("cd app; tar czPf ../layer.tgz ../app/a.yaml").await, invalid, "path traversal"),
            ("link", archive("ln -s /etc/passwd app/b.yaml; tar czf layer.tgz app").await, invalid, "'app/b.yaml': links"),
            ("namespace", push(Manifest(list)).await, invalid, "spec.artifact.namespaces"),
            ("kind", push(Manifest(namespace)).await, invalid, "spec.artifact.kinds"),
            ("secret", push(Manifest(secret)).await, invalid, "Secret"),
        ];
        for (name, artifact, reason, cause) in &cases {
            apply(playground, &rollout(name, artifact, AT_ONCE)).await;
            wait_for_refusal(playground, name, reason, cause).await;
        }
        assert!(!playground.kubectl().ok(&["get", "csro,events", "-o=yaml"]).await.unwrap().contains("hunter2"));

        apply(playground, &rollout("from-archive", &good, AT_ONCE)).await;
        wait_for_phase(playground, "from-archive", Phase::Succeeded).await;
        wait_for_refusal(playground, "hanging-0", unavailable, "timed out").await;
        for member in [EAST, WEST] {
            let assignments = kubectl_on(playground, member, &["get", "roas", "-o=jsonpath={.items[*].metadata.name}"]).await;
            assert_eq!(assignments, "from-archive");
            kubectl_on(playground, member, &["get", "configmap/from-archive", "-n=shop"]).await;
        }
    });
}

/// Starts a registry with TLS that requires the user `robot` with the password `secret`.
async fn start_private_registry(dir: &TestDir, host: &str, ca: &CertificateAuthority) -> std::sync::Arc<Part> {
    let file = |name: &str| dir.path().join(name);
    ca.write(&ca.issue("test", "registry").unwrap(), dir.path()).unwrap();
    std::fs::write(file("users"), "robot:$2b$04$fg9SQ62O6lvor0vXJPxcvuj5Vk5.liChdL9QK.6z.zkpp1E9HBM1i").unwrap();
    let config = json!({
        "version": "0.1",
        "storage": {"inmemory": {}},
        "auth": {"htpasswd": {"realm": "test", "path": file("users")}},
        "http": {"addr": host, "tls": {"certificate": file("tls.crt"), "key": file("tls.key")}},
    });
    std::fs::write(file("config.yml"), config.to_string()).unwrap();
    let assets = Assets::ensure(&[Tool::DockerRegistry], &Progress::stderr()).await.unwrap();
    let launch = Launch::new(assets.path(Tool::DockerRegistry)).arg("serve").arg(file("config.yml"));
    let ready = Readiness::Http { url: format!("https://{host}/"), ca: Some(ca.certificate().to_owned()) };
    let part = Part::new("registry", launch, dir.path(), ready);
    part.start().await.unwrap();
    part
}

#[test]
fn registry_credentials_are_limited_to_their_namespaces() {
    shared::TWO.run(async |playground| {
        let (dir, port) = (TestDir::new("private-registry").unwrap(), Port::reserve().unwrap());
        let (host, ca) = (format!("127.0.0.1:{}", port.number()), CertificateAuthority::new("registry-ca").unwrap());
        let registry = start_private_registry(&dir, &host, &ca).await;
        let (url, layer) =
            (format!("oci://{host}/shop/private"), oci_artifact::pack(&[config_map("shop", "private")]).unwrap());
        let mut client = oci_artifact::Registry { ca: Some(ca.certificate().into()), ..Default::default() };
        assert!(matches!(client.push(&url, layer.clone(), None).await, Err(oci_artifact::Error::Unauthorized)));
        client.credentials = Some(("robot".to_owned(), "secret".to_owned()));
        let (url, digest) = client.push(&url, layer, None).await.unwrap();
        client.ca = None;
        assert!(client.pull(&url, &digest).await.unwrap_err().to_string().contains("certificate"));

        let run = async |command: &str| {
            let arguments: Vec<_> = command.split(' ').chain(["-n=rollout-system"]).collect();
            playground.kubectl().ok(&arguments).await.unwrap();
        };
        // The chart grants this permission, but the test edits the configuration directly.
        run("create role pull --verb=get --resource=secrets --resource-name=pull").await;
        run("create rolebinding pull --role=pull --serviceaccount=rollout-system:global-controller").await;
        run(&format!(
            "create secret docker-registry pull --docker-server={host} --docker-username=robot --docker-password=secret"
        ))
        .await;
        let entry = json!({"url": format!("oci://{host}/shop"), "namespaces": ["shop"], "secretRef": {"name": "pull"},
            "ca": ca.certificate()});
        allow_registry(playground, entry).await;

        let mut artifact = in_shop(Artifact { url, digest, ..Artifact::default() });
        apply(playground, &rollout("private", &artifact, AT_ONCE)).await;
        wait_for_refusal(playground, "private", "ArtifactUnavailable", "does not have the label").await;
        run("label secret pull rollout.example.com/credentials=registry").await;
        wait_for_phase(playground, "private", Phase::Succeeded).await;

        // Another team cannot use the copy on the hub either.
        artifact.namespaces = ["pay".to_owned()].into();
        apply(playground, &rollout("other-team", &artifact, AT_ONCE)).await;
        wait_for_refusal(playground, "other-team", "ArtifactUnavailable", "not allowed for namespaces pay").await;
        run("delete role,rolebinding,secret pull").await;
        registry.stop().await;
    });
}

/// Ada may deploy and abort in `shop`, and may not approve.
const TEAM: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: ada}
rules:
- {apiGroups: [rollout.example.com], resources: [clusterscoperollouts, rolloutactions], verbs: ['*']}
- {apiGroups: [rollout.example.com], resources: [namespaces], resourceNames: [shop], verbs: [deploy, abort]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: ada}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ada}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: ada}]
";

#[test]
fn rule_44_artifact_needs_permission_in_its_declared_scopes() {
    shared::TWO.run(async |playground| {
        let (hub, plugin, name) = (playground.kubectl(), playground.plugin(), "declared");
        hub.apply_server_side(TEAM).await.unwrap();
        let as_ada = async |kubectl: &Kubectl, command: &str, input: &str| {
            kubectl.run_with_input(&command.split(' ').chain(["--as=ada"]).collect::<Vec<_>>(), input).await.unwrap()
        };
        let own = playground.registry().push("shop/declared", &[config_map("shop", name)]).await.unwrap();
        let own_rollout = rollout(name, &own, EAST_FIRST);
        eventually("Ada to create her rollout", || async {
            let output = as_ada(&hub, "apply -f -", &own_rollout).await;
            Ok(if output.success { Ok(()) } else { Err(output.stderr) })
        })
        .await;
        wait_for_reason(playground, name, "Approval").await;
        let without_approval = as_ada(&hub, "apply -f -", &rollout(name, &own, AT_ONCE)).await;
        assert_fails(&without_approval, &["requires verb approve", "namespaces shop"]);
        assert_fails(&as_ada(&plugin, "approve declared", "").await, &["namespaces shop"]);
        let aborted = as_ada(&plugin, "abort declared --reason=test", "").await;
        assert!(aborted.success, "{aborted:?}");
        wait_for_phase(playground, name, Phase::RolledBack).await;

        let namespaces = ["shop".to_owned(), "pay".to_owned()].into();
        for (wider, scope) in [
            (Artifact { namespaces, ..own.clone() }, "namespaces pay"),
            (Artifact { kinds: ["namespace".to_owned()].into(), ..own.clone() }, "kinds namespace"),
        ] {
            let wider = rollout(name, &wider, AT_ONCE);
            assert_fails(&as_ada(&hub, "create -f -", &wider.replace("name: declared", "name: new")).await, &[scope]);
            apply(playground, &wider).await;
            wait_for_phase(playground, name, Phase::RolledBack).await;
            assert_fails(&as_ada(&hub, "apply -f -", &own_rollout).await, &[scope]);
            assert_fails(&as_ada(&hub, "delete csro declared", "").await, &[scope]);
            assert_fails(&as_ada(&plugin, "abort declared --reason=test", "").await, &[scope]);
            assert!(as_ada(&plugin, "can-i deploy --rollout=declared", "").await.stdout.starts_with("no"));
        }
    });
}
