//! `render --helm-release`: builds a Flux `HelmRepository` and `HelmRelease` in place of the chart's objects.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use crds::deletion::{
    ALLOW_DATA_LOSS_ANNOTATION, KEEP_PATCH, PROTECTED_KINDS, Retention, allows_data_loss, may_have_dependents,
};
use crds::{Manifest, MeasuredWorkload, ObjectRef, VARIANTS_ANNOTATION, WORKLOADS_ANNOTATION};
use serde_json::{Value, json};

use super::arguments::{RenderSource, VariantSource};
use super::chart::{self, RemoteChart};
use super::source::{is_helm_hook, render_chart, split_flags};
use super::{confidential, namespaces, null_values, values, variants};

/// The patch that keeps the volume claims of a `StatefulSet` when its replicas decrease. It does not restart the pods.
const RETAIN_CLAIMS_PATCH: &str = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: any}\n\
                                   spec: {persistentVolumeClaimRetentionPolicy: {whenScaled: Retain}}\n";

/// Fails for options that Flux would not honor.
pub(super) fn check_source(source: &RenderSource) -> Result<()> {
    ensure!(source.chart.is_some(), "--helm-release requires --chart; render -k or --path as a new rollout without it");
    ensure!(source.push.is_none(), "with --helm-release, each cluster pulls the chart itself; remove --push");
    for (flag, _) in split_flags(&source.args) {
        ensure!(
            flag != "--insecure-skip-tls-verify",
            "Flux always verifies TLS. Use --ca-file instead of {flag}, and add certSecretRef to the HelmRepository"
        );
        let is_honored = values::FLAGS.contains(&flag)
            || chart::DOWNLOAD_FLAGS.contains(&flag)
            || ["--no-hooks", "--skip-schema-validation", "--skip-tests"].contains(&flag);
        ensure!(
            is_honored,
            "Flux would ignore {flag}. Remove it, and set the corresponding field of the HelmRelease in the output, such \
             as timeout or postRenderers. --update keeps that field"
        );
    }
    Ok(())
}

/// Builds the payload for `rollout`. Keeps the fields that were added by hand to its current payload.
pub(super) async fn render(source: &RenderSource, chart: &RemoteChart, rollout: &Value) -> Result<Vec<Manifest>> {
    let name = rollout["metadata"]["name"].as_str().unwrap_or_default();
    let namespace = source.namespace.as_deref().unwrap_or_default();
    let defaults = build_defaults(name, source.release_name.as_deref().unwrap_or(name), namespace);
    let previous = read_previous(&rollout["spec"], &defaults)?;
    let unnamed = [VariantSource::default()];
    let mut renders = Vec::new();
    for variant in if source.variants.is_empty() { &unnamed[..] } else { &source.variants } {
        let source = variants::source_of(variant, source);
        let mut preview = match render_chart(&source, name).await {
            Ok(preview) => preview,
            Err(error) => return Err(confidential::redact_error(error, &source).await),
        };
        namespaces::set_namespaces(&mut preview, Some(namespace), &source.cluster_scoped)?;
        let values = values::merge(&source).await?;
        confidential::check_helm_release(&values, &preview, &source.public_values)?;
        let [mut repository, mut release] = defaults.each_ref().map(|new| find_base(&previous, new, &variant.name));
        configure_repository(&mut repository, &source, chart)?;
        configure_release(&mut release, &source, chart, values)?;
        preview.retain(|manifest| !is_helm_hook(manifest));
        describe_workloads(&mut release, &preview.iter().map(Manifest::object).collect::<Vec<_>>())?;
        protect_data(&mut release, &preview)?;
        let config_map = null_values::move_to_config_map(&mut release);
        let mut manifests: Vec<_> = [Some(repository), config_map, Some(release)].into_iter().flatten().collect();
        if source.create_namespace {
            namespaces::add_namespace(&mut manifests, namespace);
        }
        renders.push((variant.name.as_str(), manifests));
    }
    variants::merge(renders)
}

/// Returns the `HelmRepository` and the `HelmRelease` of a new rollout, without the fields that flags determine.
fn build_defaults(rollout: &str, release: &str, namespace: &str) -> [Manifest; 2] {
    let source_name = format!("rollout-{rollout}");
    let repository = json!({
        "apiVersion": "source.toolkit.fluxcd.io/v1",
        "kind": "HelmRepository",
        "metadata": {"namespace": namespace, "name": source_name},
        // Flux finds a new version only in a fresh index, which must arrive well within the progress deadline.
        "spec": {"interval": "1m"},
    });
    // This strategy does not retry until the spec changes. It is explicit because a feature gate changes the default.
    let strategy = json!({"name": "RemediateOnFailure"});
    let release = json!({
        "apiVersion": "helm.toolkit.fluxcd.io/v2",
        "kind": "HelmRelease",
        "metadata": {"namespace": namespace, "name": release},
        "spec": {
            "interval": "10m",
            "releaseName": release,
            "targetNamespace": namespace,
            "storageNamespace": namespace,
            "chart": {"spec": {"sourceRef": {"kind": "HelmRepository", "name": source_name}}},
            // With server-side apply, a removed value would stay as long as the Helm CLI co-owns its field.
            "install": {"serverSideApply": false, "strategy": strategy},
            "upgrade": {
                "serverSideApply": "disabled",
                "strategy": strategy,
                // By default, Flux uninstalls the release when the chart's name changes.
                "chartNameChangeStrategy": "InPlaceUpdate",
                // Our rollback is an upgrade, which Helm compares with the last successful release. Only a Helm rollback
                // removes what a failed upgrade has added.
                "remediation": {"remediateLastFailure": true},
            },
            "rollback": {"disableWait": true, "serverSideApply": "disabled"},
            // The agent waits for the workloads, because Flux's timeout would fail a slow release and delay a rollback.
            "healthCheckExprs": [{"apiVersion": "apps/v1", "current": "true"}],
            "timeout": "10m",
        },
    });
    [repository, release].map(Manifest)
}

/// Returns the current payload. Fails if it has other objects, because pruning them could delete the application.
fn read_previous(spec: &Value, defaults: &[Manifest; 2]) -> Result<Vec<Manifest>> {
    const ADVICE: &str = "Render a new file instead. To convert a running rollout, first delete it from the hub, and run \
                          helm upgrade --install with the running chart and values in each cluster";
    ensure!(spec["artifact"].is_null(), "the update would prune the objects of spec.artifact. {ADVICE}");
    let previous: Vec<_> = spec["manifests"].as_array().into_iter().flatten().cloned().map(Manifest).collect();
    let [repository, release] = defaults.each_ref().map(Manifest::object);
    for object in previous.iter().map(Manifest::object) {
        let is_kept = object.is_namespace() || object == repository || object == release;
        ensure!(
            is_kept || null_values::is_config_map_of(&object, &release),
            "the update would prune {object}. {ADVICE}"
        );
    }
    Ok(previous)
}

/// Returns a variant's previous manifest of an object. A new variant starts from the first one, so that it does not lose
/// a field such as `serviceAccountName`.
fn find_base(previous: &[Manifest], new: &Manifest, variant: &str) -> Manifest {
    let mut namesakes = previous.iter().filter(|manifest| manifest.object() == new.object());
    let own = namesakes.clone().find(|manifest| manifest.is_in_variant(variant));
    let mut base = own.or(namesakes.next()).unwrap_or(new).clone();
    if let Some(metadata) = base.0["metadata"].as_object_mut()
        && let Some(Value::Object(annotations)) = metadata.get_mut("annotations")
        && annotations.remove(VARIANTS_ANNOTATION).is_some()
        && annotations.is_empty()
    {
        metadata.remove("annotations");
    }
    base
}

fn configure_repository(repository: &mut Manifest, source: &RenderSource, chart: &RemoteChart) -> Result<()> {
    let is_oci = chart.repository.starts_with("oci://");
    set_field(repository, &["url"], json!(chart.repository))?;
    set_field(repository, &["type"], json!(is_oci.then_some("oci")))?;
    set_switch(repository, &["insecure"], json!(true), is_oci && is_enabled(source, "--plain-http"))?;
    let has_flag = |name| split_flags(&source.args).any(|(flag, _)| flag == name);
    for (field, is_needed) in [
        ("secretRef", has_flag("--username") || source.repo.as_ref().is_some_and(|url| *url != chart.repository)),
        ("certSecretRef", has_flag("--ca-file") || has_flag("--cert-file")),
        ("passCredentials", is_enabled(source, "--pass-credentials")),
    ] {
        if is_needed && repository.0["spec"][field].is_null() {
            eprintln!(
                "Warning: Flux does not get your credentials or certificates. Add spec.{field} to the HelmRepository."
            );
        }
    }
    Ok(())
}

fn configure_release(release: &mut Manifest, source: &RenderSource, chart: &RemoteChart, values: Value) -> Result<()> {
    set_field(release, &["chart", "spec", "chart"], json!(chart.name))?;
    set_field(
        release,
        &["chart", "spec", "version"],
        json!(source.version.as_ref().context("the chart has no version")?),
    )?;
    for action in ["install", "upgrade"] {
        set_switch(release, &[action, "crds"], json!("Skip"), source.skip_crds)?;
        for (field, flag) in [("disableHooks", "--no-hooks"), ("disableSchemaValidation", "--skip-schema-validation")] {
            set_switch(release, &[action, field], json!(true), is_enabled(source, flag))?;
        }
    }
    set_field(release, &["values"], if values == json!({}) { Value::Null } else { values })
}

/// Lists the workloads of the locally rendered chart for the gate, and decides who waits for them.
fn describe_workloads(release: &mut Manifest, objects: &[ObjectRef]) -> Result<()> {
    let workloads = objects.iter().filter_map(MeasuredWorkload::of);
    let entries: BTreeSet<String> = workloads.map(|workload| workload.to_entry() + "\n").collect();
    // Flux waits only for kinds that can fail, and that the agent cannot read.
    let needs_flux = |object: &ObjectRef| ["Job", "Pod"].contains(&object.kind.as_str()) || may_have_dependents(object);
    let agent_waits = !objects.iter().any(needs_flux);
    for action in ["install", "upgrade"] {
        if release.0["spec"][action]["disableWait"] != false {
            set_switch(release, &[action, "disableWait"], json!(true), agent_waits)?;
        }
    }
    let mut annotations = release.0["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    annotations.insert(WORKLOADS_ANNOTATION.to_owned(), String::from_iter(entries).into());
    release.0["metadata"]["annotations"] = annotations.into();
    Ok(())
}

/// Makes Helm keep the objects that an agent would not prune, and the claims of a `StatefulSet` that scales down.
/// Otherwise a wrong value deletes them before the gate.
fn protect_data(release: &mut Manifest, preview: &[Manifest]) -> Result<()> {
    let objects: Vec<ObjectRef> = preview.iter().map(Manifest::object).collect();
    let owners = objects.iter().filter(|object| may_have_dependents(object));
    let kinds: BTreeSet<_> = owners.map(|object| (object.group(), &object.kind)).collect();
    let mut targets = vec![json!({"kind": PROTECTED_KINDS.map(|(_, kind)| kind).join("|")})];
    let selector = format!("{ALLOW_DATA_LOSS_ANNOTATION}!=true");
    for (group, kind) in kinds {
        targets.push(json!({"group": group, "kind": kind, "annotationSelector": selector}));
    }
    for (object, Manifest(content)) in objects.iter().zip(preview) {
        if Retention::of(object, content).is_some_and(|retention| retention != Retention::ProtectedKind) {
            targets.push(json!({"kind": object.kind, "name": object.name}));
        }
    }
    let mut patches: Vec<Value> = targets.iter().map(|target| json!({"target": target, "patch": KEEP_PATCH})).collect();
    let deletes_claims = |Manifest(content): &Manifest| {
        content["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Delete" && !allows_data_loss(content)
    };
    if preview.iter().any(deletes_claims) {
        let target = json!({"kind": "StatefulSet", "annotationSelector": selector});
        patches.push(json!({"target": target, "patch": RETAIN_CLAIMS_PATCH}));
    }
    let mut renderers = release.0["spec"]["postRenderers"].as_array().cloned().unwrap_or_default();
    for renderer in &mut renderers {
        if let Some(Value::Array(patches)) = renderer.pointer_mut("/kustomize/patches") {
            patches.retain(|patch| patch["patch"] != KEEP_PATCH && patch["patch"] != RETAIN_CLAIMS_PATCH);
        }
    }
    renderers.retain(|renderer| *renderer != json!({"kustomize": {"patches": []}}));
    renderers.push(json!({"kustomize": {"patches": patches}}));
    set_field(release, &["postRenderers"], renderers.into())
}

fn is_enabled(source: &RenderSource, flag: &str) -> bool {
    source.args.iter().any(|word| word.trim_end_matches("=true") == flag)
}

/// Sets or removes the value that stands for a flag. Another value, such as `crds: CreateReplace`, is not removed.
fn set_switch(manifest: &mut Manifest, path: &[&str], value: Value, is_on: bool) -> Result<()> {
    let was_on = *path.iter().fold(&manifest.0["spec"], |parent, key| &parent[key]) == value;
    if is_on == was_on {
        return Ok(());
    }
    set_field(manifest, path, if is_on { value } else { Value::Null })
}

/// Sets a field of the spec. Null removes it.
fn set_field(manifest: &mut Manifest, path: &[&str], value: Value) -> Result<()> {
    let [parents @ .., field] = path else { return Ok(()) };
    let object = manifest.object();
    let parent = parents.iter().fold("/spec".to_owned(), |pointer, key| format!("{pointer}/{key}"));
    let fields = manifest.0.pointer_mut(&parent).and_then(Value::as_object_mut);
    let fields = fields.with_context(|| format!("{object} must have a map at {parent}"))?;
    if value.is_null() {
        fields.remove(*field);
    } else {
        fields.insert((*field).to_owned(), value);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> RenderSource {
        crds::yaml::from_str(text).unwrap()
    }

    #[test]
    fn options_that_flux_would_ignore_are_refused() {
        check_source(&parse("{chart: a, args: [--plain-http, --set-string, a=1, --password=b, --password, -b]}"))
            .unwrap();
        for text in ["{path: a}", "{chart: a, push: b}", "{chart: a, args: [--post-renderer=hunter]}"] {
            assert!(!check_source(&parse(text)).unwrap_err().to_string().contains("hunter"));
        }
    }

    #[test]
    fn update_that_would_prune_the_application_is_refused() {
        let defaults = build_defaults("web", "web", "shop");
        read_previous(&json!({"manifests": defaults}), &defaults).unwrap();
        for spec in [
            json!({"manifests": build_defaults("web", "other", "shop")}),
            json!({"manifests": build_defaults("web", "web", "other")}),
            json!({"manifests": [{"kind": "Deployment"}]}),
            json!({"artifact": {}}),
        ] {
            assert!(read_previous(&spec, &defaults).is_err(), "{spec}");
        }
    }

    #[test]
    fn each_variant_keeps_its_own_edits() {
        let [_, new] = build_defaults("web", "web", "shop");
        let edited = |account: &str| {
            let mut release = new.clone();
            release.0["spec"]["serviceAccountName"] = account.into();
            release
        };
        let previous = variants::merge(vec![("a", vec![edited("a")]), ("b", vec![edited("b")])]).unwrap();
        assert_eq!(find_base(&previous, &new, "b"), edited("b"));
        assert_eq!(find_base(&previous, &new, "added"), edited("a"));
    }

    #[test]
    fn rule_20_helm_keeps_what_the_agent_would_retain() {
        let claims = "spec: {persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}, volumeClaimTemplates: [{}]}";
        let allowed = format!("annotations: {{{ALLOW_DATA_LOSS_ANNOTATION}: 'true'}}");
        let preview = format!(
            "[{{apiVersion: apps/v1, kind: StatefulSet, metadata: {{name: db}}, {claims}}},
              {{apiVersion: apps/v1, kind: StatefulSet, metadata: {{name: cache, {allowed}}}, {claims}}},
              {{apiVersion: apps/v1, kind: StatefulSet, metadata: {{name: plain}}}},
              {{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {{name: backup}}}}]"
        );
        let preview: Vec<Manifest> = crds::yaml::from_str(&preview).unwrap();
        let [_, mut release] = build_defaults("web", "web", "shop");
        protect_data(&mut release, &preview).unwrap();
        let patches = release.0["spec"]["postRenderers"][0]["kustomize"]["patches"].as_array().unwrap();
        let names: Vec<_> = patches.iter().filter_map(|patch| patch["target"]["name"].as_str()).collect();
        assert_eq!(names, ["db", "backup"]);
    }

    #[test]
    fn rule_20_scaling_down_keeps_claims_unless_data_loss_is_allowed() {
        let [_, mut release] = build_defaults("web", "web", "shop");
        let mut count_patches = |annotations: Value| {
            let spec = json!({"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}});
            let metadata = json!({"name": "db", "annotations": annotations});
            let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec});
            protect_data(&mut release, &[Manifest(set)]).unwrap();
            release.0["spec"]["postRenderers"].to_string().matches("whenScaled: Retain").count()
        };
        assert_eq!([count_patches(json!({})), count_patches(json!({}))], [1, 1]);
        assert_eq!(count_patches(json!({ALLOW_DATA_LOSS_ANNOTATION: "true"})), 0);
    }

    #[test]
    fn removed_flags_and_values_leave_no_fields() {
        let chart = RemoteChart { repository: String::new(), name: "web".into() };
        let [_, mut release] = build_defaults("web", "web", "shop");
        release.0["spec"]["upgrade"]["crds"] = "CreateReplace".into();
        configure_release(&mut release, &parse("version: '1'"), &chart, json!({})).unwrap();
        let plain = release.clone();
        configure_release(&mut release, &parse("{version: '2', args: [--no-hooks]}"), &chart, json!({"a": 1})).unwrap();
        assert_eq!(release.0["spec"]["upgrade"]["disableHooks"], true);
        assert_eq!(release.0["spec"]["upgrade"]["crds"], "CreateReplace");
        configure_release(&mut release, &parse("version: '1'"), &chart, json!({})).unwrap();
        assert_eq!(release, plain);
    }
}
