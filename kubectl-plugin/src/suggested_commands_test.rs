//! Checks that the commands which messages suggest exist: those of the plugin, and the verbs and resources of kubectl.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Parser as _;

use crate::cli::Arguments;

/// The directories with text that users read at run time.
const DIRECTORIES: [&str; 8] = [
    "global-controller/src",
    "global-controller/rollout-core/src",
    "cluster-agent/src",
    "crds/src",
    "kubectl-plugin/src",
    "libs",
    "e2e/src",
    "deploy/charts",
];
/// The kubectl commands whose first argument is a resource.
const RESOURCE_VERBS: [&str; 8] = ["annotate", "delete", "describe", "edit", "get", "label", "patch", "scale"];
const OTHER_VERBS: [&str; 14] = [
    "apply",
    "auth",
    "clusterrollout",
    "config",
    "create",
    "exec",
    "explain",
    "kustomize",
    "logs",
    "port-forward",
    "replace",
    "rollout",
    "set",
    "wait",
];
/// The Kubernetes resources that messages may name, in the singular.
const BUILT_IN_RESOURCES: [&str; 14] = [
    "clusterrole",
    "clusterrolebinding",
    "configmap",
    "daemonset",
    "deployment",
    "event",
    "job",
    "namespace",
    "node",
    "pod",
    "rolebinding",
    "secret",
    "service",
    "statefulset",
];
/// What a placeholder is replaced with. It is valid as a name and as a number.
const VALUE: &str = "1";

/// Returns the text of the files that `is_read` selects, without comments and unit tests.
fn read_sources(is_read: fn(&str) -> bool) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut paths = Vec::from(DIRECTORIES.map(|directory| root.join(directory)));
    let mut text = String::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if is_read(path.strip_prefix(&root).unwrap().to_str().unwrap()) && !path.ends_with(file!()) {
            let source = std::fs::read_to_string(path).unwrap();
            let lines = source.lines().map(str::trim_start).take_while(|line| *line != "mod tests {");
            text.extend(lines.filter(|line| !line.starts_with(['/', '#'])).flat_map(|line| [line, "\n"]));
        }
    }
    text.replace("\\\n", "")
}

/// Returns the words of the command at the start of `text`, with [`VALUE`] for each placeholder.
fn split_command(text: &str) -> Vec<String> {
    let command = text.split(|character| "\";)|`\\\n<".contains(character)).next().unwrap_or_default();
    let command = [", ", ". ", " and ", " or "].iter().fold(command, |command, end| command.split(end).next().unwrap());
    let command = command.replace("{{", "{").replace("}}", "}").replace("${", "{");
    let parts: Vec<&str> = command.split('{').map(|part| part.split_once('}').map_or(part, |(_, rest)| rest)).collect();
    parts.join(VALUE).replace(" NAME", " 1").replace(" CLUSTER", " 1").split_whitespace().map(str::to_owned).collect()
}

/// Returns the commands of the plugin in `text` that do not parse.
fn find_invalid_plugin_commands(text: &str) -> BTreeSet<String> {
    let mut invalid = BTreeSet::new();
    for rest in text.split("kubectl clusterrollout ").skip(1) {
        let line = rest.lines().next().unwrap_or_default();
        // `{verb}` stands for each action that the controller suggests for a run.
        for verb in ["abort", "resume", "retry"] {
            let words = split_command(&line.replace("{verb}", verb));
            // The arguments of `render` depend on the user's files.
            if matches!(words.first().map(String::as_str), None | Some("render")) {
                continue;
            }
            if let Err(error) = Arguments::try_parse_from([String::new()].iter().chain(&words)) {
                invalid.insert(format!("{}: {:?}", words.join(" "), error.kind()));
            }
        }
    }
    invalid
}

fn is_known_verb(verb: &str) -> bool {
    verb == VALUE || RESOURCE_VERBS.contains(&verb) || OTHER_VERBS.contains(&verb)
}

/// Returns the verbs and resources of the kubectl commands in `text` that do not exist.
fn find_unknown_kubectl_words(text: &str) -> BTreeSet<String> {
    let mut resources = BTreeSet::from([VALUE.to_owned()]);
    resources.extend(BUILT_IN_RESOURCES.into_iter().flat_map(|name| [name.to_owned(), format!("{name}s")]));
    for (_, crd) in crds::custom_resource_definitions() {
        let names = crd.spec.names;
        resources.extend(names.short_names.into_iter().flatten().chain(names.singular).chain([names.plural]));
    }
    let mut unknown = BTreeSet::new();
    for (start, prefix) in text.match_indices("kubectl ") {
        let words = split_command(&text[start + prefix.len()..]);
        let mut words = words.iter();
        let mut arguments = Vec::new();
        while let Some(word) = words.next() {
            if ["-n", "--namespace", "--context", "-f", "-l"].contains(&word.as_str()) {
                words.next();
            } else if !word.starts_with('-') {
                arguments.push(word.as_str());
            }
        }
        match arguments[..] {
            [verb, list, ..] if RESOURCE_VERBS.contains(&verb) => {
                let named = list.split(',').filter_map(|resource| resource.split(['/', '.']).next());
                unknown.extend(named.filter(|name| !resources.contains(*name)).map(|name| format!("{verb} {name}")));
            }
            // Elsewhere, kubectl may be the subject of a sentence.
            [verb, ..]
                if ["un: ", "command!(\"", "command!(\n\""].iter().any(|end| text[..start].ends_with(end))
                    && !is_known_verb(verb) =>
            {
                unknown.insert(verb.to_owned());
            }
            _ => {}
        }
    }
    unknown
}

/// Returns the commands in Rust code that have a placeholder, and that `crds::command!` does not build.
fn find_unquoted_commands(text: &str) -> BTreeSet<String> {
    let mut unquoted = BTreeSet::new();
    for (start, program) in ["kubectl ", "helm ", "flux ", "argocd "].iter().flat_map(|name| text.match_indices(name)) {
        let command = text[start..].split(|character| "\";)\\\n".contains(character)).next().unwrap();
        let command = [", ", ". ", ": ", " ("].iter().fold(command, |command, end| command.split(end).next().unwrap());
        let verb = command[program.len()..].split(' ').next().unwrap();
        let is_command = is_known_verb(verb)
            || verb.starts_with(['-', '{'])
            || ["app", "install", "reconcile", "upgrade"].contains(&verb);
        let before_literal = text[..start].rsplit_once('"').map_or("", |(before, _)| before.trim_end());
        if is_command && command.contains('}') && !before_literal.ends_with("command!(") {
            unquoted.insert(command.to_owned());
        }
    }
    unquoted
}

#[test]
fn rule_99_every_command_with_a_value_is_built_by_the_macro() {
    let sample = r#"format!("run: kubectl get csro {a}") crds::command!("kubectl get csro {b}", b)"#;
    assert_eq!(Vec::from_iter(find_unquoted_commands(sample)), ["kubectl get csro {a}"]);
    let is_product = |path: &str| {
        path.rsplit('.').next() == Some("rs") && !["e2e/", "_test.rs", "/tests/"].iter().any(|part| path.contains(part))
    };
    assert_eq!(find_unquoted_commands(&read_sources(is_product)), BTreeSet::new());
}

#[test]
fn every_command_in_a_message_exists() {
    let text = read_sources(|path| ["rs", "js", "html", "yaml", "txt"].contains(&path.rsplit('.').next().unwrap()));
    for expected in ["clusterrollout accept-hub {rollout}", "clusterrollout freeze --list`", "explain {{"] {
        assert!(text.contains(expected), "the sources lack \"{expected}\"");
    }
    assert_eq!(find_invalid_plugin_commands(&text), BTreeSet::new());
    assert_eq!(find_unknown_kubectl_words(&text), BTreeSet::new());
}

#[test]
fn wrong_verb_flag_and_resource_are_found() {
    let text = "run: kubectl get ra {name}\"\nrun: kubectl -n {namespace} describe romc,mc\nrun: kubectl promote a\n\
                run: kubectl clusterrollout drain a\nrun: kubectl clusterrollout cordon a --force. Then wait";
    assert_eq!(Vec::from_iter(find_unknown_kubectl_words(text)), ["describe mc", "get ra", "promote"]);
    assert_eq!(find_invalid_plugin_commands(text).len(), 2);
}
