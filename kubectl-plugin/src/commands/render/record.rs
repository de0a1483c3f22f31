//! Records the source of a rollout in an annotation, without the values that may be confidential.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use crds::credentials::{self, REDACTED};
use crds::{Manifest, yaml};
use serde_json::{Map, Value, json};

use super::arguments::RenderSource;
use super::lists;
use super::tool_flags::{self, ToolFlag, find_required_key, parse_set};

/// The annotation that has a [`RenderSource`] as YAML. Only the plugin reads it.
pub(super) const ANNOTATION: &str = "rollout.example.com/render";

/// The arguments after `--` that are recorded. Others may be confidential, or would let a file run commands in CI.
const RECORDED_ARGS: [&str; 8] = [
    "--dependency-update",
    "--enable-helm",
    "--is-upgrade",
    "--load-restrictor=LoadRestrictionsNone",
    "--no-hooks",
    "--plain-http",
    "--skip-schema-validation",
    "--skip-tests",
];

/// The parameters with which Kustomize and Git hosts select a file. Any other may be the signature of a URL.
const PUBLIC_PARAMETERS: [&str; 10] =
    ["api-version", "at", "inline", "path", "raw", "ref", "ref_type", "submodules", "timeout", "version"];

/// Starts the entry of `requiredFlags` for a values file after `--`.
const REQUIRED_FILE: &str = "-- --values ";
/// The entry of `requiredFlags` that earlier versions wrote for all unrecorded arguments after `--`.
const UNNAMED_ARGS: &str = "-- ARGS";

/// Returns the directory that recorded paths are relative to. Without a file, that is the working directory.
pub(super) fn find_directory(file: Option<&Path>) -> Result<PathBuf> {
    let dir = Path::new(".").join(file.and_then(Path::parent).unwrap_or(Path::new("")));
    dir.canonicalize().with_context(|| format!("failed to open the directory {}", dir.display()))
}

/// Returns true for a rollout that `render` has written, such as that of another environment in the same directory.
pub(super) fn is_rendered(Manifest(object): &Manifest) -> bool {
    object["kind"] == "ClusterScopeRollout" && object["metadata"]["annotations"][ANNOTATION].is_string()
}

/// Returns the record of a rollout, which is empty if it has none.
pub(super) fn read(rollout: &Value) -> Result<RenderSource> {
    let text = rollout["metadata"]["annotations"][ANNOTATION].as_str().unwrap_or("{}");
    // kubectl never parses this text. Its types are known, so that `version: 1.10` is a string.
    let record: RenderSource =
        crds::yaml::from_str(text).with_context(|| format!("invalid annotation {ANNOTATION}"))?;
    let allowed = RECORDED_ARGS.join(", ");
    ensure!(
        record.args.iter().all(|word| is_recorded(word)),
        "args in the annotation {ANNOTATION} may only be {allowed}"
    );
    ensure!(
        parse_set(&record.set).into_iter().all(|(key, value)| is_image_value(key, value)),
        "set in the annotation {ANNOTATION} may only name images; move other values to a values file"
    );
    Ok(record)
}

/// Returns a record without values files and `--set` flags, including those of its variants and those after `--`.
pub(super) fn reset_values(recorded: &RenderSource) -> RenderSource {
    let mut record = RenderSource { values: Vec::new(), set: Vec::new(), ..recorded.clone() };
    // Without a chart, the path of a variant is its overlay or directory.
    if record.chart.is_some() {
        for variant in &mut record.variants {
            variant.paths.clear();
        }
    }
    record
        .required_flags
        .retain(|flag| find_required_key(flag).is_none() && !flag.starts_with(REQUIRED_FILE) && flag != UNNAMED_ARGS);
    record
}

/// Fails if `source` uses a recorded path that does not exist. The tool's error would not say where the path comes from.
pub(super) fn check_paths_exist(recorded: &RenderSource, source: &RenderSource, dir: &Path) -> Result<()> {
    let mut source = source.clone();
    for location in locations(&mut recorded.clone()).filter(|location| location.starts_with('.')) {
        let path = normalize(&dir.join(&*location));
        ensure!(
            path.exists() || locations(&mut source).all(|used| Path::new(used) != path),
            "{} does not exist. The annotation {ANNOTATION} records it as {location}, which is relative to the rollout's \
             file. If that file was moved or redirected to another directory, correct the paths in the annotation. To replace \
             the source, pass --chart, --kustomize or --path. To replace the values files, add --reset-values and pass all \
             values again",
            path.display()
        );
    }
    Ok(())
}

/// Fails if `source` uses a recorded URL that has lost a part of its query.
pub(super) fn check_urls_complete(source: &RenderSource) -> Result<()> {
    let mut source = source.clone();
    let repo = source.repo.clone();
    for url in locations(&mut source).map(|location| &*location).chain(&repo) {
        ensure!(
            url.split_once('?').is_none_or(|(_, query)| !query.contains(REDACTED)),
            "the query of {url} is not recorded, because it may be confidential. Pass the whole URL again"
        );
    }
    Ok(())
}

/// Returns the keys that `--set` and the arguments after `--` set.
fn list_set_keys(flags: &RenderSource) -> BTreeSet<String> {
    let mut keys: BTreeSet<String> = parse_set(&flags.set).into_keys().map(str::to_owned).collect();
    for flag in tool_flags::parse(&flags.args) {
        if let ToolFlag::Key { key, .. } = flag {
            keys.insert(key);
        }
    }
    keys
}

/// Returns all values files of a command, including those after `--`.
fn list_values_files(flags: &RenderSource) -> Vec<&str> {
    let named = flags.values.iter().chain(flags.variants.iter().flat_map(|variant| &variant.paths));
    let mut files: Vec<&str> = named.map(String::as_str).collect();
    for flag in tool_flags::parse(&flags.args) {
        if let ToolFlag::File(file) = flag {
            files.push(file);
        }
    }
    files
}

/// Fails unless the flags repeat each entry of `required`. A key or a file may move to the other side of `--`.
fn check_required(required: &[String], flags: &RenderSource, dir: &Path) -> Result<()> {
    let given = build(flags, dir);
    let keys = list_set_keys(flags);
    let is_repeated = |entry: &String| {
        given.required_flags.contains(entry)
            || find_required_key(entry).is_some_and(|key| keys.contains(key))
            || entry.strip_prefix(REQUIRED_FILE).is_some_and(|file| given.values.iter().any(|other| other == file))
            || (entry == UNNAMED_ARGS && given.args != flags.args)
    };
    let missing: Vec<&str> = required.iter().filter(|entry| !is_repeated(entry)).map(String::as_str).collect();
    ensure!(
        missing.is_empty(),
        "the rollout was rendered with flags whose values are not recorded: {}. Pass them again. To stop using one, remove \
         it from requiredFlags in the annotation {ANNOTATION}. To replace all values, add --reset-values",
        missing.join(", ")
    );
    Ok(())
}

/// Returns the source to render: the flags, the recorded value of each flag that is not given, and the recorded lists.
pub(super) fn apply_flags(recorded: &RenderSource, flags: &RenderSource, dir: &Path) -> Result<RenderSource> {
    check_required(&recorded.required_flags, flags, dir)?;
    let given = build(flags, dir);
    let mut base = recorded.clone();
    if flags.kustomize.is_some() || flags.path.is_some() {
        base = RenderSource {
            chart: None,
            kustomize: None,
            path: None,
            repo: None,
            version: None,
            values: Vec::new(),
            set: Vec::new(),
            public_values: Vec::new(),
            ..base
        };
    } else if flags.chart.is_some() && given.chart != recorded.chart && flags.chart != recorded.chart {
        base = RenderSource { kustomize: None, path: None, repo: None, version: None, ..base };
    }
    // The options of one tool mean nothing to another.
    let tools = |source: &RenderSource| [&source.chart, &source.kustomize, &source.path].map(Option::is_some);
    if tools(flags).contains(&true) && tools(flags) != tools(recorded) {
        base = RenderSource { args: Vec::new(), recursive: None, ..base };
        if !flags.variants.is_empty() {
            base.variants.retain(|variant| flags.variants.iter().any(|other| other.name == variant.name));
            for variant in &mut base.variants {
                variant.paths.clear();
            }
        }
    }
    for location in locations(&mut base) {
        if location.starts_with('.') || dir.join(&*location).exists() {
            *location = normalize(&dir.join(&*location)).display().to_string();
        }
    }
    let mut fields = set_fields(&base);
    fields.extend(set_fields(flags));
    let merged: RenderSource = serde_json::from_value(fields.into())?;
    let given_files = list_values_files(flags);
    let given_keys = list_set_keys(flags);
    let mut set = Vec::new();
    for (key, value) in parse_set(&base.set).into_iter().filter(|(key, _)| !given_keys.contains(*key)) {
        lists::check_overridden(key, value, &given_files)?;
        eprintln!(
            "Note: using the recorded --set {key}={value}, which overrides values files. To drop it, remove it from the annotation {ANNOTATION}."
        );
        set.push(format!("{key}={value}"));
    }
    set.extend_from_slice(&flags.set);
    let merge_paths = |old: &[String], new: &[String]| match merged.chart {
        Some(_) => lists::merge_files(old, new, is_same_location),
        None => Ok(if new.is_empty() { old } else { new }.to_vec()),
    };
    Ok(RenderSource {
        set,
        values: lists::merge_files(&base.values, &flags.values, is_same_location)?,
        variants: lists::merge_variants(&base.variants, &flags.variants, merge_paths)?,
        api_versions: lists::merge_words(&base.api_versions, &flags.api_versions),
        cluster_scoped: lists::merge_words(&base.cluster_scoped, &flags.cluster_scoped),
        public_values: lists::merge_words(&base.public_values, &flags.public_values),
        args: lists::merge_words(&base.args, &flags.args),
        ..merged.clone()
    })
}

fn is_same_location(one: &str, other: &str) -> bool {
    let resolve = |location: &str| std::path::absolute(redact_urls(location)).map(|path| normalize(&path)).ok();
    resolve(one) == resolve(other)
}

/// Returns what is recorded of a source, for a file in `dir`.
pub(super) fn build(source: &RenderSource, dir: &Path) -> RenderSource {
    let mut record = RenderSource { set: Vec::new(), required_flags: Vec::new(), ..source.clone() };
    for (key, value) in parse_set(&source.set) {
        if is_image_value(key, value) {
            record.set.push(format!("{key}={value}"));
        } else {
            record.required_flags.push(format!("--set {key}"));
        }
    }
    record.args.retain(|word| is_recorded(word));
    for flag in tool_flags::parse(&source.args) {
        let entry = match flag {
            // The query of a URL may be a token.
            ToolFlag::File(file) => {
                format!("{REQUIRED_FILE}{}", record_location(file.split('?').next().unwrap_or_default(), dir))
            }
            ToolFlag::Key { flag, key } => format!("-- {flag} {key}"),
            ToolFlag::Other(flag) if record.args.iter().any(|word| word.split('=').next() == Some(flag)) => continue,
            ToolFlag::Other(flag) => format!("-- {flag}"),
        };
        if !record.required_flags.contains(&entry) {
            record.required_flags.push(entry);
        }
    }
    for location in locations(&mut record) {
        *location = record_location(location, dir);
    }
    record.repo = source.repo.as_deref().map(redact_urls);
    record.source_url = source.source_url.as_deref().map(credentials::redact);
    // A later push would move the tag, and registries may delete the untagged artifact that a rollback needs.
    record.push = source.push.as_deref().and_then(|url| Some(oci_artifact::locate(url, &[], None).ok()?.0));
    record
}

/// Returns a path relative to `dir`, or a URL without credentials.
fn record_location(location: &str, dir: &Path) -> String {
    match std::path::absolute(location) {
        Ok(path) if path.exists() => make_relative(&normalize(&path), dir),
        _ => redact_urls(location),
    }
}

/// Formats a record. It starts with the fields that a dependency bot matches, in a fixed order.
pub(super) fn format(record: &RenderSource) -> String {
    let mut fields = set_fields(record);
    let first = ["chart", "repo", "version"].map(|key| fields.remove_entry(key));
    first.into_iter().flatten().chain(fields).map(|(key, value)| yaml::format_block(&json!({key: value}), 0)).collect()
}

/// Reports what a later `--update` needs.
pub(super) fn print_notes(mut record: RenderSource, is_file_known: bool) {
    if !record.required_flags.is_empty() {
        let flags = record.required_flags.join(", ");
        eprintln!(
            "Note: these flags are recorded without their values, so --update and --check need them again: {flags}"
        );
    }
    if check_urls_complete(&record).is_err() {
        eprintln!("Note: the query of a URL is not recorded, so --update and --check need that URL again.");
    }
    if !is_file_known && locations(&mut record).any(|location| location.starts_with('.')) {
        eprintln!("Note: the recorded paths are relative to this directory. For a file elsewhere, use --output-file.");
    }
}

fn is_recorded(word: &str) -> bool {
    RECORDED_ARGS.contains(&word)
}

/// Returns the fields that do not have their default value.
fn set_fields(source: &RenderSource) -> Map<String, Value> {
    let defaults = json!(RenderSource::default());
    let mut fields = json!(source).as_object().cloned().unwrap_or_default();
    fields.retain(|key, value| *value != defaults[key]);
    fields
}

/// Returns the fields that are either a path or a URL.
fn locations(source: &mut RenderSource) -> impl Iterator<Item = &mut String> {
    let chart = if source.repo.is_none() { source.chart.as_mut() } else { None };
    let single = [chart, source.kustomize.as_mut(), source.path.as_mut(), source.ca_file.as_mut()];
    let of_variants = source.variants.iter_mut().flat_map(|variant| &mut variant.paths);
    single.into_iter().flatten().chain(&mut source.values).chain(of_variants)
}

/// Removes `..` from an absolute path, without following links.
fn normalize(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => _ = normalized.pop(),
            other => normalized.push(other),
        }
    }
    normalized
}

/// Returns a path that starts with `.` or `..`, which distinguishes it from a chart such as `bitnami/redis`.
fn make_relative(path: &Path, dir: &Path) -> String {
    let shared = path.iter().zip(dir).take_while(|(one, other)| one == other).count();
    let mut parts = match dir.iter().count() - shared {
        0 => vec![".".into()],
        levels => vec!["..".into(); levels],
    };
    parts.extend(path.iter().skip(shared).map(|part| part.to_string_lossy()));
    parts.join("/")
}

/// Removes the user name and the password from each URL, and the value of each parameter that is not known to be public.
pub(super) fn redact_urls(text: &str) -> String {
    credentials::redact_where(text, |name| !PUBLIC_PARAMETERS.contains(&name))
}

/// Returns true for a value that names an image or a part of one, such as `image.tag=v2`. The status shows images anyway.
fn is_image_value(key: &str, value: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let mut segments = key.rsplit('.');
    let last = segments.next().unwrap_or_default();
    let is_in_image = segments.next().is_some_and(|parent| parent.ends_with("image"));
    let is_image_key = ["tag", "image", "imagetag"].contains(&last)
        || (is_in_image && ["digest", "name", "registry", "repository"].contains(&last));
    // Any other `@` may follow a password.
    let reference = value.replacen("@sha256:", "", 1);
    is_image_key && reference.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> RenderSource {
        crds::yaml::from_str(text).unwrap()
    }

    fn apply(recorded: &str, flags: &RenderSource) -> Result<RenderSource> {
        apply_flags(&parse(recorded), flags, Path::new("/repo/deploy"))
    }

    #[test]
    fn record_starts_with_the_chart_and_has_no_confidential_values() {
        let mut source = parse(
            "{chart: src, repo: 'https://ci:hunter@example.com/a@b', version: 1.10, namespace: shop, values: [Cargo.toml],
              push: 'oci://example.com:5000/web:v1', args: [--is-upgrade, --password, hunter]}",
        );
        source.set = vec![r"b=hunter\,hunter=1,a={hunter,hunter=2}".into(), "c=hunter=".into()];
        let record = build(&source, &find_directory(Some(Path::new("src/rollout.yaml"))).unwrap());
        let expected = "chart: src\nrepo: https://example.com/a@b\nversion: \"1.10\"\nargs:\n- \"--is-upgrade\"\n\
                        namespace: shop\npush: oci://example.com:5000/web\nrequiredFlags:\n- \"--set a\"\n- \"--set b\"\n\
                        - \"--set c\"\n- \"-- --password\"\nvalues:\n- \"../Cargo.toml\"\n";
        assert_eq!(format(&record), expected);
        assert_eq!(parse(expected), record);
    }

    #[test]
    fn flags_replace_recorded_values_and_extend_recorded_lists() {
        let recorded = "{chart: web, repo: r, version: '1', skipCrds: true, values: [../a.yaml]}";
        for (flags, expected) in [
            ("{version: '2'}", "{chart: web, repo: r, version: '2', skipCrds: true, values: [/repo/a.yaml]}"),
            (
                "{chart: web, values: [b]}",
                "{chart: web, repo: r, version: '1', skipCrds: true, values: [/repo/a.yaml, b]}",
            ),
            (
                "{values: [/repo/b/../a.yaml]}",
                "{chart: web, repo: r, version: '1', skipCrds: true, values: [/repo/b/../a.yaml]}",
            ),
            ("{chart: other}", "{chart: other, skipCrds: true, values: [/repo/a.yaml]}"),
            ("{kustomize: base}", "{kustomize: base, skipCrds: true}"),
        ] {
            assert_eq!(apply(recorded, &parse(flags)).unwrap(), parse(expected), "{flags}");
        }
    }

    #[test]
    fn recorded_options_stay_until_the_tool_changes() {
        let recorded = "{chart: web, args: [--no-hooks], apiVersions: [a/v1], clusterScoped: [A]}";
        let source =
            apply(recorded, &parse("{args: [--is-upgrade], apiVersions: [b/v1], clusterScoped: [A, B]}")).unwrap();
        let expected =
            "{chart: web, args: [--no-hooks, --is-upgrade], apiVersions: [a/v1, b/v1], clusterScoped: [A, B]}";
        assert_eq!(source, parse(expected));
        assert!(apply(recorded, &parse("kustomize: base")).unwrap().args.is_empty());
    }

    #[test]
    fn public_values_are_recorded_and_add_up() {
        let recorded = format(&build(&parse("{chart: web, publicValues: [a]}"), Path::new("/")));
        assert_eq!(apply(&recorded, &parse("publicValues: [b]")).unwrap().public_values, ["a", "b"]);
    }

    #[test]
    fn unrecorded_values_must_be_given_again() {
        let recorded = "{chart: web, requiredFlags: [--set a, --set b]}";
        let set = |text: &str| RenderSource { set: vec![text.into()], ..RenderSource::default() };
        assert!(apply(recorded, &set("a=1")).unwrap_err().to_string().contains("recorded: --set b."));
        assert_eq!(apply(recorded, &set("b=2,a=1")).unwrap().set, ["b=2,a=1"]);
    }

    #[test]
    fn only_values_that_name_an_image_are_recorded_and_reused() {
        let set = |text: &str| RenderSource { set: vec![text.into()], ..RenderSource::default() };
        let flags = set("image.tag=v1,image.pullPassword=hunter,git.repository=hunter,image.registry=ci:hunter@host");
        let record = build(&flags, Path::new("/"));
        assert_eq!(record.set, ["image.tag=v1"]);
        assert_eq!(record.required_flags.len(), 3);

        let recorded = "{chart: web, set: [image.tag=v1, proxy.image=envoy:1]}";
        assert_eq!(apply(recorded, &RenderSource::default()).unwrap(), parse(recorded));
        assert_eq!(apply(recorded, &set("image.tag=v2")).unwrap().set, ["proxy.image=envoy:1", "image.tag=v2"]);
        assert!(apply(recorded, &parse("path: a")).unwrap().set.is_empty());
        let source = apply("requiredFlags: [--set image.tag]", &set("image.tag=v2")).unwrap();
        assert!(build(&source, Path::new("/")).required_flags.is_empty());
    }

    #[test]
    fn record_with_unknown_fields_or_unsafe_arguments_is_refused() {
        for text in ["value: [a.yaml]", "args: [--enable-exec]", "set: [a=1]"] {
            assert!(read(&json!({"metadata": {"annotations": {ANNOTATION: text}}})).is_err(), "{text}");
        }
    }

    fn after_dashes(text: &str) -> RenderSource {
        RenderSource { args: text.split(' ').map(str::to_owned).collect(), ..RenderSource::default() }
    }

    #[test]
    fn each_unrecorded_argument_must_be_given_again() {
        let dir = find_directory(None).unwrap();
        for (first, second, is_accepted) in [
            ("-f Cargo.toml", "-f build.rs", false),
            ("-f Cargo.toml", "--values=./src/../Cargo.toml -f build.rs", true),
            ("--set-string db=prod", "--set-string x=1", false),
            ("--set-string db=prod", "--set db=test,x=1", true),
            ("--post-renderer a", "--set x=1", false),
        ] {
            let recorded = build(&after_dashes(first), &dir);
            let flags = after_dashes(second);
            assert_eq!(apply_flags(&recorded, &flags, &dir).is_ok(), is_accepted, "{first}, then {second}");
            let is_value = !first.starts_with("--post-renderer");
            assert_eq!(apply_flags(&reset_values(&recorded), &flags, &dir).is_ok(), is_value, "{first}");
        }
        apply_flags(&build(&after_dashes("-f Cargo.toml"), &dir), &parse("values: [Cargo.toml]"), &dir).unwrap();
        let unnamed = "{chart: web, requiredFlags: ['-- ARGS']}";
        assert!(apply(unnamed, &after_dashes("--no-hooks")).is_err());
        apply(unnamed, &after_dashes("--set-string a=1")).unwrap();
    }

    #[test]
    fn recorded_image_is_compared_with_the_arguments_for_helm() {
        let recorded = "{chart: web, set: [image.tag=v7]}";
        assert!(apply(recorded, &after_dashes("--set-string image.tag=1.10")).unwrap().set.is_empty());
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "image: {tag: v2}").unwrap();
        assert!(apply(recorded, &after_dashes(&format!("-f {}", file.path().display()))).is_err());
    }

    #[test]
    fn rule_80_variant_keeps_its_selector() {
        let recorded = "{chart: web, variants: [{name: p, selector: env=prod, paths: [/a]}]}";
        for (flags, selector) in [
            ("variants: [{name: p}]", "env=prod"),
            ("variants: [{name: p, paths: [b]}]", "env=prod"),
            ("{kustomize: base, variants: [{name: p, paths: [b]}]}", "env=prod"),
            ("variants: [{name: p, selector: env=live}]", "env=live"),
        ] {
            assert_eq!(apply(recorded, &parse(flags)).unwrap().variants[0].selector, selector, "{flags}");
        }
    }

    #[test]
    fn reset_forgets_the_values_files_of_variants_but_not_their_overlays() {
        let chart = parse("{chart: web, values: [a], variants: [{name: p, selector: env=prod, paths: [b]}]}");
        assert_eq!(reset_values(&chart), parse("{chart: web, variants: [{name: p, selector: env=prod}]}"));
        let overlays = parse("variants: [{name: p, paths: [b]}]");
        assert_eq!(reset_values(&overlays), overlays);
    }

    #[test]
    fn missing_path_is_traced_to_the_record_unless_a_flag_replaces_it() {
        let dir = find_directory(None).unwrap();
        let check = |recorded: &str, flags: &str| {
            let recorded = parse(recorded);
            check_paths_exist(&recorded, &apply_flags(&recorded, &parse(flags), &dir).unwrap(), &dir)
        };
        check("{chart: web, values: [./Cargo.toml, 'https://example.com/a']}", "{}").unwrap();
        for text in [
            "{chart: web, values: [./gone]}",
            "{chart: web, variants: [{name: p, paths: [./gone]}]}",
            "chart: ./gone",
            "kustomize: ./gone",
            "path: ./gone",
        ] {
            let error = check(text, "{}").unwrap_err().to_string();
            assert!(error.contains(ANNOTATION) && error.contains("--reset-values"), "{error}");
        }
        check("path: ./gone", "path: src").unwrap();
        check("{chart: web, values: [./gone]}", "path: src").unwrap();
    }
}
