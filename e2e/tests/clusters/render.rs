//! Tests `render` with the real Helm and kubectl. Only the test of the guide has a hub.

use std::path::Path;

use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::progress::Progress;
use e2e::registry::Registry;
use e2e::repository;
use serde_json::{Value, json};

use crate::common::docs::{Shell, shell_blocks};
use crate::common::{
    EAST, WEST, assert_contains_all, delete_and_withdraw, eventually, kubectl_on, label_member, shared,
};

const RENDER_CHART: &str = "kubectl-clusterrollout render web --chart chart -n shop -l env=prod";
/// Prints the objects on stdin as kubectl understands them.
const TO_JSON: &str = "kubectl patch --local --type=merge --patch={} -o json -f -";

/// Returns a shell without a kubeconfig, in a directory with an empty chart and the given files.
pub(crate) async fn shell_with_files(files: &[(&str, &str)]) -> (TestDir, Shell) {
    let dir = TestDir::new("render").unwrap();
    for (name, text) in files.iter().chain(&[("chart/Chart.yaml", "{apiVersion: v2, name: web, version: 1.0.0}")]) {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let shell = Shell::with_tools(dir.path()).await;
    (dir, shell)
}

async fn render_spec(shell: &Shell, command: &str) -> Value {
    let output = shell.run(&format!("{command} 2>stderr | {TO_JSON} || cat stderr")).await;
    serde_json::from_str::<Value>(&output).expect(&output)["spec"].take()
}

fn object_names(spec: &Value) -> Vec<String> {
    let manifests = spec["manifests"].as_array().unwrap().iter();
    manifests.map(|manifest| crds::Manifest(manifest.clone()).object().to_string()).collect()
}

pub(crate) fn config_map(name: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\n")
}

#[test]
fn guide_installs_and_upgrades_a_chart() {
    shared::TWO.run(async |playground| {
        let (_dir, shell) = shell_with_files(&[]).await;
        let shell = shell.with_env("KUBECONFIG", playground.hub().kubeconfig());
        let shell = shell.with_env("EXAMPLES", repository().join("examples"));
        shell.run(r#"cp -R "$EXAMPLES/chart" ."#).await;
        let guide = std::fs::read_to_string(repository().join("docs/guides/helm-and-kustomize.md")).unwrap();
        let blocks = shell_blocks(&guide);
        label_member(playground, EAST, "env=staging").await;
        shell.run(blocks[0].trim_start().lines().next().unwrap()).await;
        shell.run(r#"diff rollout.yaml "$EXAMPLES/helm.yaml""#).await;
        // This fleet has no metrics.
        shell.run(&blocks[0].replace(" > ", " --no-analysis > ")).await;
        assert_contains_all(&shell.run(blocks[1]).await, &["revision v2 ("]);
        label_member(playground, EAST, "env=prod").await;
        for member in [EAST, WEST] {
            let get = ["get", "-n", "shop", "deployment/greeter", "-o=jsonpath={..image}"];
            assert_eq!(kubectl_on(playground, member, &get).await, "registry.example.com/greeter:v2");
        }
        delete_and_withdraw(playground, "greeter").await;
        for member in [EAST, WEST] {
            kubectl_on(playground, member, &["delete", "-n", "shop", "deployment/greeter"]).await;
        }
    });
}

#[tokio::test]
async fn strategy_fits_the_payload_and_an_image_tag_is_recorded() {
    let (_dir, shell) = shell_with_files(&[("chart/templates/a.yaml", &config_map("a"))]).await;
    let spec = render_spec(&shell, RENDER_CHART).await;
    assert_eq!(spec["rolloutStrategy"]["canary"]["steps"], json!([{"setWeight": 10}, {"setWeight": 50}]));
    assert_contains_all(&shell.run("cat stderr").await, &["not measured"]);
    assert_contains_all(
        &shell.run(&format!("! {RENDER_CHART} --steps 10:pods=1")).await,
        &["pod canary is not possible"],
    );

    // The chart gains a workload.
    let shell = shell.with_env("EXAMPLE", repository().join("examples/chart"));
    shell.run(&format!(r#"{RENDER_CHART} --output-file rollout.yaml; cp -R "$EXAMPLE"/* chart"#)).await;
    let update = "kubectl-clusterrollout render --update rollout.yaml --set image.tag=v2";
    let updated = shell.run(update).await;
    assert!(!updated.contains("Warning"), "the default soak measures the workload: {updated}");
    shell.run("kubectl-clusterrollout render --check rollout.yaml; grep greeter:v2 rollout.yaml").await;
    assert_eq!(render_spec(&shell, RENDER_CHART).await["rolloutStrategy"]["canary"]["steps"][0]["pause"], "5m");
}

#[tokio::test]
async fn chart_gets_its_options_and_loses_hooks_that_never_run() {
    let settings = config_map("{{ .Release.Name }}")
        + r#"data: {text: '{{ .Values.a }} {{ .Values.b }} {{ .Capabilities.KubeVersion }} {{ .Capabilities.APIVersions.Has "x/v1" }}
            {{ .Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget" }} {{ .Release.IsUpgrade }}'}"#;
    let test = config_map("test-{{ randNumeric 9 }}") + "  annotations: {helm.sh/hook: test}";
    let crd = "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata: {name: xs}";
    let files = [
        ("chart/crds/x.yaml", crd),
        ("chart/templates/settings.yaml", &settings),
        ("chart/templates/test.yaml", &test),
        ("values.yaml", "a: 1"),
    ];
    let (_dir, shell) = shell_with_files(&files).await;
    let options = "--create-namespace --release-name old -f values.yaml --set b=2 --kube-version v1.30.1 \
                   --api-versions x/v1 -- --is-upgrade";
    let spec = render_spec(&shell, &format!("{RENDER_CHART} {options}")).await;
    assert_eq!(object_names(&spec), ["Namespace shop", "CustomResourceDefinition xs", "ConfigMap shop/old"]);
    assert_eq!(spec["manifests"][2]["data"]["text"], "1 2 v1.30.1 true true true");
    assert_eq!(spec["manifests"][0]["metadata"], json!({"name": "shop"}));
    assert_eq!(spec["manifests"][1]["metadata"], json!({"name": "xs"}));
    assert_eq!(spec["manifests"][2]["metadata"]["annotations"]["meta.helm.sh/release-name"], "old");
    shell.run("grep 'Omitted ConfigMap test-' stderr").await;
}

#[tokio::test]
async fn unstable_output_and_secret_data_are_refused_without_printing_values() {
    let secret = config_map("login").replace("ConfigMap", "Secret") + "stringData: {key: 'hunter{{ randAlpha 9 }}'}";
    let stamp = config_map("stamp") + "data: {at: '{{ now | unixEpoch }}'}";
    let (_dir, shell) = shell_with_files(&[("chart/templates/all.yaml", &format!("{secret}\n---\n{stamp}"))]).await;
    let output = shell.run(&format!("! {RENDER_CHART}")).await;
    assert_contains_all(&output, &["Secret login", ".stringData.key", "--helm-release", "ConfigMap stamp", ".data.at"]);
    assert!(!output.contains("hunter"), "{output}");
}

#[tokio::test]
async fn refusal_of_a_secret_names_the_values_that_turn_it_off() {
    let secret = config_map("login").replace("ConfigMap", "Secret") + "stringData: {key: a}";
    let template = format!(
        "{}{{{{ if .Values.cache.enabled }}}}\n---\n{}{{{{ if .Values.cache.login }}}}\n---\n{secret}\n{{{{ end }}}}{{{{ end }}}}",
        config_map("app"),
        config_map("cache")
    );
    let values = "{cache: {enabled: true, login: true}, debug: false}";
    let (_dir, shell) =
        shell_with_files(&[("chart/templates/all.yaml", &template), ("chart/values.yaml", values)]).await;
    let output = shell.run(&format!("! {RENDER_CHART}")).await;
    let flags = "\n  --set cache.login=false\n  --set cache.enabled=false (also removes 1 other object)\nIf";
    assert_contains_all(&output, &[flags, "--helm-release"]);
    shell.run(&format!("{RENDER_CHART} --set cache.login=false")).await;
}

#[tokio::test]
async fn overlays_and_directories_are_rendered() {
    let files = [
        ("overlay/kustomization.yaml", "{namespace: shop, namePrefix: eu-, resources: [a.yaml]}"),
        ("overlay/a.yaml", &config_map("a")),
        ("plain/b.yaml", &config_map("b")),
        ("plain/a/a.yml", &config_map("a")),
        ("plain/README.md", "Not a manifest"),
        ("plain/.github/ci.yaml", "on: push"),
    ];
    let (_dir, shell) = shell_with_files(&files).await;
    let render = "kubectl-clusterrollout render web --clusters b,a";
    assert_eq!(object_names(&render_spec(&shell, &format!("{render} -k overlay")).await), ["ConfigMap shop/eu-a"]);
    assert_contains_all(&shell.run(&format!("! {render} --path plain -n web")).await, &["plain/a/a.yml", "add -R"]);
    let spec = render_spec(&shell, &format!("{render} --path plain -n web -R")).await;
    assert_eq!(object_names(&spec), ["ConfigMap web/a", "ConfigMap web/b"]);
    assert_eq!(spec["targetClusters"], json!(["b", "a"]));
    assert_contains_all(&shell.run(&format!("! {render} --path overlay")).await, &["--kustomize"]);
}

#[tokio::test]
async fn directory_never_contains_its_rollouts_and_can_be_emptied() {
    let (_dir, shell) = shell_with_files(&[("app/a.yaml", &config_map("a"))]).await;
    let create = |name: &str| {
        format!("kubectl-clusterrollout render {name} --path app -n shop -l env --output-file app/{name}.yaml")
    };
    let update = "kubectl-clusterrollout render --update app/web.yaml";
    shell.run(&format!("{}; {}; {update}", create("web"), create("other"))).await;
    assert_eq!(object_names(&render_spec(&shell, "cat app/web.yaml").await), ["ConfigMap shop/a"]);

    assert_contains_all(&shell.run(&format!("rm app/a.yaml; ! {}", create("new"))).await, &["no objects", "--update"]);
    assert_contains_all(&shell.run(update).await, &["resume web"]);
    assert_eq!(render_spec(&shell, "cat app/web.yaml").await["manifests"], json!([]));
    shell.run("kubectl-clusterrollout render --check app/web.yaml").await;
}

#[tokio::test]
async fn update_adds_a_values_file_to_the_recorded_ones() {
    let template = config_map("a") + "data: {text: '{{ .Values.env }} {{ .Values.tag }}'}";
    let files = [
        ("chart/templates/a.yaml", template.as_str()),
        ("chart/values.yaml", "env: dev"),
        ("prod.yaml", "{env: prod, tag: v1}"),
        ("tag.yaml", "tag: v2"),
    ];
    let (_dir, shell) = shell_with_files(&files).await;
    shell.run(&format!("{RENDER_CHART} -f prod.yaml --output-file rollout.yaml")).await;
    for (flags, expected) in [("", "prod v2"), ("", "prod v2"), ("--reset-values", "dev v2")] {
        shell.run(&format!("kubectl-clusterrollout render --update rollout.yaml -f tag.yaml {flags}")).await;
        assert_eq!(render_spec(&shell, "cat rollout.yaml").await["manifests"][0]["data"]["text"], expected);
    }
}

#[tokio::test]
async fn files_from_windows_are_read_like_others() {
    let (dir, shell) = shell_with_files(&[]).await;
    let save = |name: &str, text: &str| {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        std::fs::write(dir.path().join(name), text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
            .unwrap();
    };
    save("a.yaml", &(config_map("a") + "data: {text: é}\nothers: [yes, 0644]\n"));
    save("values.yaml", "nodeSelector: {ssd: 'yes'}\nflag: on\n");
    let create = "kubectl-clusterrollout render web --path a.yaml -n shop -l env --no-analysis";
    save("rollout.yaml", &shell.run(&format!("{create} 2>stderr")).await.replace("true\n    - 420", "yes\n    - 0644"));
    shell
        .run("kubectl-clusterrollout render --check rollout.yaml; kubectl-clusterrollout render --update rollout.yaml")
        .await;
    assert_eq!(render_spec(&shell, "cat rollout.yaml").await, render_spec(&shell, create).await);
    let values = shell.run("kubectl-clusterrollout permissions -f rollout.yaml --values values.yaml").await;
    assert_contains_all(&values, &["ssd: \"yes\"", "flag: true"]);
}

#[tokio::test]
async fn rollout_that_the_hub_would_refuse_is_not_written() {
    let (_dir, shell) = shell_with_files(&[("a.yaml", &config_map("a"))]).await;
    let render =
        "kubectl-clusterrollout render web --path a.yaml -n shop -l env --soak 9000h --output-file rollout.yaml";
    assert_contains_all(&shell.run(&format!("! {render} && test ! -e rollout.yaml")).await, &["canary.soak"]);
}

/// Returns the name of each object, and the variants in its annotation.
fn object_variants(spec: &Value) -> Vec<String> {
    let describe = |manifest: &Value| {
        let variants = manifest["metadata"]["annotations"][crds::VARIANTS_ANNOTATION].as_str().unwrap_or("all");
        format!("{} {variants}", manifest["metadata"]["name"].as_str().unwrap())
    };
    spec["manifests"].as_array().unwrap().iter().map(describe).collect()
}

#[tokio::test]
async fn rule_80_values_files_and_overlays_become_variants() {
    let sized = config_map("sized") + "data: {size: '{{ .Values.size }}'}";
    let extra = format!("{{{{ if .Values.extra }}}}\n{}{{{{ end }}}}", config_map("extra"));
    let files = [
        ("chart/templates/a.yaml", config_map("same")),
        ("chart/templates/b.yaml", sized),
        ("chart/templates/c.yaml", extra),
        ("prod.yaml", "{size: 3, extra: true}".to_owned()),
        ("base/kustomization.yaml", "{namespace: shop, resources: [a.yaml]}".to_owned()),
        ("base/a.yaml", config_map("a")),
        ("live/kustomization.yaml", "{namespace: shop, resources: [../base, b.yaml]}".to_owned()),
        ("live/b.yaml", config_map("b")),
    ];
    let (_dir, shell) = shell_with_files(&files.each_ref().map(|(name, text)| (*name, text.as_str()))).await;
    let spec = render_spec(&shell, &format!("{RENDER_CHART} --variant big:tier=live:prod.yaml --variant small")).await;
    assert_eq!(object_variants(&spec), ["same all", "sized big", "sized small", "extra big"]);
    let selector = json!({"matchLabels": {"tier": "live"}});
    assert_eq!(spec["variants"], json!([{"name": "big", "clusterSelector": selector}, {"name": "small"}]));
    let overlays = "kubectl-clusterrollout render web -l env --variant live:tier=live:live --variant base::base";
    assert_eq!(object_variants(&render_spec(&shell, overlays).await), ["a all", "b live"]);
}

#[tokio::test]
async fn recorded_source_is_checked_and_updated_from_another_directory() {
    let template = config_map("a") + "data: {text: '{{ .Values.a }}'}";
    let files = [("chart/templates/a.yaml", template.as_str()), ("deploy/values.yaml", "a: first")];
    let (_dir, shell) = shell_with_files(&files).await;
    let create = "-f deploy/values.yaml --set token=hunter --commit 0a1b2c3 --output-file deploy/rollout.yaml";
    assert_contains_all(&shell.run(&format!("{RENDER_CHART} {create}")).await, &["--set token"]);
    let text = shell.run("echo '  paused: true # Mine' >> deploy/rollout.yaml; cat deploy/rollout.yaml").await;
    assert_contains_all(&text, &["../chart", "./values.yaml", "image.version: \"1.0.0\"", "0a1b2c3"]);
    assert!(!text.contains("hunter"), "{text}");

    let render = |flag: &str| format!("(cd deploy && kubectl-clusterrollout render {flag} rollout.yaml)");
    assert_contains_all(&shell.run(&format!("! {}", render("--update"))).await, &["--set token"]);
    let (check, update) = (render("--set token=hunter --check"), render("--set token=hunter --update"));
    assert_eq!(shell.run(&format!("({check}; {update}) 2>stderr; cat deploy/rollout.yaml")).await, text);

    shell.run("sed -i s/1.0.0/1.1.0/ chart/Chart.yaml; echo 'a: second' > deploy/values.yaml").await;
    assert_contains_all(&shell.run(&format!("! {check}")).await, &["out of date", "1.1.0", "ConfigMap shop/a"]);
    let text = shell.run(&format!("{update}; {check}; cat deploy/rollout.yaml")).await;
    assert_contains_all(&text, &["text: second", "1.1.0", "paused: true # Mine"]);
    assert!(!text.contains("0a1b2c3"), "{text}");
}

#[tokio::test]
async fn refused_secret_names_the_values_of_subcharts() {
    let secret = config_map("login").replace("ConfigMap", "Secret") + "stringData: {key: hunter}";
    let parent = "{apiVersion: v2, name: a, version: 1.0.0, dependencies: [{name: db, alias: cache, version: 1.0.0}]}";
    let files = [
        ("parent/Chart.yaml", parent),
        ("parent/charts/db/Chart.yaml", "{apiVersion: v2, name: db, version: 1.0.0}"),
        ("parent/charts/db/values.yaml", "auth: {existingSecret: ''}"),
        ("parent/charts/db/templates/secret.yaml", &secret),
    ];
    let (_dir, shell) = shell_with_files(&files).await;
    let output = shell.run("! kubectl-clusterrollout render web --chart parent -n shop -l env").await;
    assert_contains_all(&output, &["Secret login", "cache.auth.existingSecret", "helm.sh/resource-policy=keep"]);
}

#[tokio::test]
async fn kubectl_reads_the_output_like_the_input() {
    let strings = "on|yes|N|0644|1_000|=|<<|~|null||1e3|0x1F|1:30|2027-01-01|.inf|a: b|a #b|a:|- a|a\nb|a\n|a\n\n| a\nb|\n|\
                   a\n---\n\tb\n\n# c\n|a\r\nb|a \n b|é\u{1f680}\nb|\"\\";
    let data: Value = strings.split('|').map(|text| (text, text)).collect();
    let others = r#"[0644, yes, 1_000, 0.5, null, {}, [], [[1, 2], [{a: [b]}]], "a\nb", "\u0085\u2028\u007f\e\n"]"#;
    let object = format!("{}  namespace: shop\ndata: {data}\nothers: {others}\n", config_map("a"));
    let (_dir, shell) = shell_with_files(&[("object.yaml", &object)]).await;
    let expected: Value = serde_json::from_str(&shell.run(&format!("{TO_JSON} < object.yaml")).await).unwrap();
    let spec = render_spec(&shell, "kubectl-clusterrollout render web --path object.yaml -l env").await;
    assert_eq!(spec["manifests"][0], expected);
}

/// Serves a repository with one chart until the test ends. Returns a shell that has its address in `$HOST`.
pub(crate) async fn serve_chart(shell: &Shell, dir: &Path, chart: &Path) -> Shell {
    shell.with_env("CHART", chart).run(r#"helm package "$CHART" -d repo; helm repo index repo"#).await;
    let root = dir.join("repo");
    let read = move |uri: axum::http::Uri| std::future::ready(std::fs::read(root.join(&uri.path()[1..])).unwrap());
    let router: axum::Router = axum::Router::new().fallback(read);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    shell.with_env("HOST", host)
}

#[tokio::test]
async fn helm_release_example_is_the_output_of_render() {
    let (dir, shell) = shell_with_files(&[]).await;
    let shell = serve_chart(&shell, dir.path(), &repository().join("examples/chart")).await;
    let script = r#"kubectl-clusterrollout render greeter --helm-release --chart greeter --repo http://$HOST -n shop \
        --stages env=staging,prod | sed "s|http://$HOST|https://charts.example.com|" | diff - "$EXAMPLE""#;
    shell.with_env("EXAMPLE", repository().join("examples/helm-release.yaml")).run(script).await;
    let pods = "! kubectl-clusterrollout render greeter --helm-release --chart greeter --repo http://$HOST -n shop -l env \
                --steps 10:pods=1,50";
    assert_contains_all(&shell.run(pods).await, &["pod canary is not possible: HelmRelease shop/greeter"]);
}

#[tokio::test]
async fn helm_release_has_an_exact_version_and_only_the_values_of_the_user() {
    let secret = config_map("login").replace("ConfigMap", "Secret")
        + "data: {key: {{ .Values.key | default (randAlpha 9) | b64enc }} }";
    let files = [
        ("chart/templates/secret.yaml", secret.as_str()),
        ("chart/values.yaml", "{kept: 1, probe: {path: /}}"),
        ("values.yaml", "{probe: {path: null}, list: [1, 2]}"),
        ("prod.yaml", "{list: [3], key: visible}"),
    ];
    let (dir, shell) = shell_with_files(&files).await;
    let shell = serve_chart(&shell, dir.path(), Path::new("chart")).await;
    let render = "kubectl-clusterrollout render web --helm-release --chart web --repo http://ci:hunter@$HOST --version 1.x \
                  -n shop -l env -f values.yaml --variant prod:env=prod:prod.yaml --variant other --set a=1 \
                  --public-values key -- --set-string b=2";
    let spec = render_spec(&shell, render).await;
    let nulls = &spec["manifests"][1];
    let name = nulls["metadata"]["name"].as_str().unwrap();
    assert_eq!(object_variants(&spec), ["rollout-web all", &format!("{name} all"), "web prod", "web other"]);
    assert_eq!(nulls["data"], json!({"values.yaml": "probe:\n  path: null\n"}));
    assert!(!spec.to_string().contains("hunter"), "{spec}");
    assert_eq!(spec["manifests"][2]["spec"]["values"]["list"], json!([3]));
    let release = &spec["manifests"][3]["spec"];
    assert_eq!(release["chart"]["spec"]["version"], "1.0.0");
    assert_eq!(release["values"], json!({"a": 1, "b": "2", "list": [1, 2]}));
    assert_eq!(release["valuesFrom"], json!([{"kind": "ConfigMap", "name": name}]));
    assert_contains_all(&shell.run("cat stderr").await, &["secretRef"]);
}

#[tokio::test]
async fn helm_release_takes_a_password_only_from_a_secret_in_the_cluster() {
    let secret = config_map("login").replace("ConfigMap", "Secret")
        + r#"stringData: {url: 'db://{{ .Values.db.user }}:{{ required "no password" .Values.db.password }}@db'}"#;
    let files =
        [("chart/templates/secret.yaml", secret.as_str()), ("values.yaml", "db: {user: orders, password: hunter}")];
    let (dir, shell) = shell_with_files(&files).await;
    let shell = serve_chart(&shell, dir.path(), Path::new("chart")).await;
    let create = "kubectl-clusterrollout render web --helm-release --chart web --repo http://$HOST -n shop -l env \
                  -f values.yaml --public-values db.user --output-file rollout.yaml";
    let output = shell.run(&format!("! {create} && test ! -e rollout.yaml")).await;
    assert_contains_all(&output, &["db.password ends up in Secret shop/login", "valuesFrom"]);
    assert!(!output.contains("hunter") && !output.contains("db.user"), "{output}");

    let reference = json!([{"kind": "Secret", "name": "db", "valuesKey": "password", "targetPath": "db.password"}]);
    let script = format!(
        r"sed -i s/hunter/placeholder/ values.yaml
        {create} --public-values db.password
        sed -i 's/releaseName: web/&\n      valuesFrom: {reference}/' rollout.yaml
        kubectl-clusterrollout render --check rollout.yaml
        kubectl-clusterrollout render --update rollout.yaml --set replicas=2"
    );
    shell.run(&script).await;
    assert_eq!(render_spec(&shell, "cat rollout.yaml").await["manifests"][1]["spec"]["valuesFrom"], reference);
}

/// Flux runs a post-renderer with Kustomize.
#[tokio::test]
async fn rule_20_post_renderer_keeps_the_claims_of_a_stateful_set_that_scales_down() {
    let set = |metadata: &str| {
        format!(
            "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {metadata}\nspec:\n  volumeClaimTemplates: [metadata: {{name: a}}]\n  \
             persistentVolumeClaimRetentionPolicy: {{whenScaled: Delete, whenDeleted: Retain}}\n---\n"
        )
    };
    let sets = set("{name: a}") + &set("{name: b, annotations: {rollout.example.com/allow-data-loss: 'true'}}");
    let (dir, shell) = shell_with_files(&[("chart/templates/sets.yaml", &sets)]).await;
    let shell = serve_chart(&shell, dir.path(), Path::new("chart")).await;
    let render = "kubectl-clusterrollout render web --helm-release --chart web --repo http://$HOST -n shop -l env";
    let mut kustomization =
        render_spec(&shell, render).await["manifests"][1]["spec"]["postRenderers"][0]["kustomize"].take();
    kustomization["resources"] = json!(["chart/templates/sets.yaml"]);
    std::fs::write(dir.path().join("kustomization.yaml"), kustomization.to_string()).unwrap();
    let objects: Vec<Value> = crds::yaml::documents(&shell.run("kubectl kustomize .").await).unwrap();
    let policies: Vec<_> =
        objects.iter().map(|set| set["spec"]["persistentVolumeClaimRetentionPolicy"].clone()).collect();
    assert_eq!(policies, ["Retain", "Delete"].map(|policy| json!({"whenScaled": policy, "whenDeleted": "Retain"})));
}

#[tokio::test]
async fn helm_release_update_keeps_edits_and_lists_the_workloads() {
    let (dir, shell) = shell_with_files(&[]).await;
    shell.run("helm create app").await;
    let shell = serve_chart(&shell, dir.path(), Path::new("app")).await;
    let create = r"helm repo add mine http://$HOST
        kubectl-clusterrollout render app --helm-release --chart mine/app -n shop -l env --output-file rollout.yaml
        sed -i 's/releaseName: app/&\n      serviceAccountName: tenant/' rollout.yaml
        kubectl-clusterrollout render --check rollout.yaml";
    shell.run(create).await;
    let update = "kubectl-clusterrollout render --update rollout.yaml";
    shell.run(&format!("{update} --force-conflicts; {update} --set replicaCount=2")).await;
    let spec = render_spec(&shell, "cat rollout.yaml").await;
    assert_eq!(spec["forceConflicts"], true);
    assert_eq!(spec["manifests"][1]["spec"]["serviceAccountName"], "tenant");
    assert_eq!(spec["manifests"][1]["metadata"]["annotations"][crds::WORKLOADS_ANNOTATION], "Deployment/shop/app\n");
}

/// Starts a registry that requires the user `ci` with the password `secret`.
async fn start_private_registry(dir: &Path) -> Registry {
    e2e::install_crypto_provider();
    let assets = Assets::ensure(&[Tool::DockerRegistry], &Progress::stderr()).await.unwrap();
    let registry = Registry::prepare(&assets, dir, dir).unwrap();
    let (file, users) = (dir.join("config.yml"), dir.join("htpasswd"));
    std::fs::write(&users, "ci:$2b$04$4F0oXDxiA7W1iG2KtrC5u.Jfej4.XOlBcPdamD3gEsMi0DCETsb.u").unwrap();
    let mut config: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    config["auth"] = json!({"htpasswd": {"realm": "test", "path": users}});
    std::fs::write(file, config.to_string()).unwrap();
    registry.part().launch().await.unwrap();
    let url = registry.url().replace("oci:", "http:");
    eventually("the registry to listen", || async { Ok(Ok(reqwest::get(&url).await?)) }).await;
    registry
}

/// Helm 4.2.1 to 4.2.4 print the progress of a download to stdout, with a paragraph about a version that has a `+`.
#[tokio::test]
async fn progress_of_helm_on_stdout_changes_nothing() {
    let noisy_helm = "#!/bin/sh\nprintf 'Pulled: web:1_a\\nweb:1_a has an underscore.\\n\\nNote: see: below\\n'\nexec \"$HELM\" \"$@\" 2>&1";
    let files = [("chart/templates/settings.yaml", config_map("settings")), ("bin/helm", noisy_helm.to_owned())];
    let (dir, shell) = shell_with_files(&files.each_ref().map(|(name, text)| (*name, text.as_str()))).await;
    let registry = start_private_registry(dir.path()).await;
    let shell = shell.with_env("REGISTRY", registry.url());
    let flags = "--plain-http --username ci --password secret";
    shell
        .run(&format!("chmod +x bin/helm; helm package chart --version 1.0.0+a; helm push web-*.tgz $REGISTRY {flags}"))
        .await;
    for mode in ["", "--helm-release"] {
        let render =
            format!("kubectl-clusterrollout render web {mode} --chart $REGISTRY/web -n shop -l env -- {flags}");
        let expected = render_spec(&shell, &render).await;
        assert_contains_all(&expected.to_string(), &[if mode.is_empty() { "settings" } else { "1.0.0+a" }]);
        let noisy = format!("HELM=$(command -v helm) PATH=$PWD/bin:$PATH {render}");
        assert_eq!(render_spec(&shell, &noisy).await, expected);
    }
}

#[tokio::test]
async fn large_chart_is_pushed_with_docker_credentials() {
    let large = config_map("large") + r#"data: {text: {{ repeat 200000 "x" }} }"#;
    let hook = config_map("cleanup") + "  namespace: other\n  annotations: {helm.sh/hook: pre-delete}";
    let files = [
        ("chart/templates/large.yaml", large.as_str()),
        ("chart/templates/hook.yaml", &hook),
        ("bin/docker-credential-ci", "#!/bin/sh\ngrep -qx $HOST && echo '{\"Username\":\"ci\",\"Secret\":\"secret\"}'"),
        ("bin/docker-credential-empty", "#!/bin/sh\necho credentials not found in native keychain; exit 1"),
    ];
    let (dir, shell) = shell_with_files(&files).await;
    let registry = start_private_registry(dir.path()).await;
    let host = registry.url().replace("oci://", "");
    let shell = shell.with_env("DOCKER_CONFIG", dir.path()).with_env("HOST", &host);
    let push = format!("PATH=$PWD/bin:$PATH {RENDER_CHART} --create-namespace --push oci://$HOST/web:v1 --plain-http");
    assert_contains_all(&shell.run(&format!("! {RENDER_CHART}")).await, &["too large", "--push"]);
    assert_contains_all(&shell.run(&format!("chmod +x bin/*; ! {push}")).await, &["failed to push"]);
    let mut first_digest = None;
    for config in [
        json!({"credsStore": "empty", "auths": {&host: {"auth": "Y2k6c2VjcmV0"}}}),
        json!({"credsStore": "empty", "credHelpers": {&host: "ci"}}),
        json!({"credsStore": "ci", "auths": {&host: {}}}),
    ] {
        std::fs::write(dir.path().join("config.json"), config.to_string()).unwrap();
        let artifact = render_spec(&shell, &push).await["artifact"].take();
        let (url, digest) = (format!("oci://{host}/web"), first_digest.get_or_insert(artifact["digest"].clone()));
        assert_eq!(artifact, json!({"url": url, "digest": digest, "namespaces": ["shop"], "kinds": ["namespace"]}));
    }

    // Without credentials, any request to the registry would fail.
    shell.run(&format!("{push} --output-file rollout.yaml; rm config.json")).await;
    let check = "kubectl-clusterrollout render --check rollout.yaml";
    shell.run(check).await;
    let output = shell.run(&format!("sed -i s/200000/9/ chart/templates/large.yaml; ! {check}")).await;
    assert_contains_all(&output, &["spec.artifact differs"]);
}
