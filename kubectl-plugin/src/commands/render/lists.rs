//! Combines the lists in the flags of an update with the recorded ones. A flag never drops a recorded entry.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use serde_json::Value;

use super::arguments::VariantSource;
use crate::input::read_file;

/// Returns the recorded values files, followed by the given ones. `is_same` compares two locations.
///
/// Later files override earlier ones, so repeating the last files or naming all of them is unambiguous. With `a` and `b`
/// recorded, `-f a -f c` is not: it could replace `b`, or add to it.
pub(super) fn merge_files(
    recorded: &[String],
    given: &[String],
    is_same: impl Fn(&str, &str) -> bool,
) -> Result<Vec<String>> {
    let is_given = |file: &String| given.iter().any(|other| is_same(file, other));
    let (kept, repeated) = recorded.split_at(recorded.iter().position(is_given).unwrap_or(recorded.len()));
    if let Some(omitted) = repeated.iter().find(|file| !is_given(file)) {
        bail!(
            "the command names some of the recorded values files, but not {omitted}, which overrides them. Name all files \
             in the order in which they apply. To stop using a file, remove it from the rollout's render annotation, or \
             add --reset-values"
        );
    }
    Ok([kept, given].concat())
}

/// Returns the recorded variants with the given changes. `merge_paths` combines the recorded and the given paths of one.
pub(super) fn merge_variants(
    recorded: &[VariantSource],
    given: &[VariantSource],
    merge_paths: impl Fn(&[String], &[String]) -> Result<Vec<String>>,
) -> Result<Vec<VariantSource>> {
    let find = |all: &[VariantSource], name: &str| all.iter().find(|variant| variant.name == name).cloned();
    let omitted = recorded.iter().find(|variant| find(given, &variant.name).is_none());
    let added = given.iter().find(|variant| find(recorded, &variant.name).is_none());
    if let Some((omitted, added)) = omitted.zip(added) {
        bail!(
            "variant {} is new, and the recorded variant {} is not named. A cluster gets the first variant that matches, so \
             name all of them in order. To remove one, edit the rollout's render annotation",
            added.name,
            omitted.name
        );
    }
    let mut merged = Vec::new();
    for variant in if omitted.is_some() { recorded } else { given } {
        let [old, new] = [recorded, given].map(|all| find(all, &variant.name));
        merged.push(match old.zip(new) {
            Some((old, new)) => VariantSource {
                name: new.name,
                // Without its selector, the variant would apply to all other clusters.
                selector: if new.selector.is_empty() { old.selector } else { new.selector },
                paths: merge_paths(&old.paths, &new.paths)?,
            },
            None => variant.clone(),
        });
    }
    Ok(merged)
}

/// Returns the recorded words that are not given again, followed by the given ones.
pub(super) fn merge_words(recorded: &[String], given: &[String]) -> Vec<String> {
    recorded.iter().filter(|word| !given.contains(word)).chain(given).cloned().collect()
}

/// Fails if a recorded `--set` would override what one of the given values files says.
pub(super) fn check_overridden(key: &str, value: &str, given_files: &[&str]) -> Result<()> {
    for file in given_files {
        // Helm reports a file that is unreadable, and downloads a URL.
        let Ok(text) = read_file(Path::new(file)) else { continue };
        for values in oci_artifact::yaml::documents(&text).unwrap_or_default() {
            let stated = match key.split('.').fold(&values, |parent, key| &parent[key]) {
                Value::Null => continue,
                Value::String(text) => text.clone(),
                other => other.to_string(),
            };
            ensure!(
                stated == value,
                "{file} sets {key}, but the recorded --set {key}={value} would override it. Pass --set {key} with the value \
                 that you want, or remove it from the rollout's render annotation"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn values_files_are_appended_unless_that_is_ambiguous() {
        for (given, expected) in [
            ("", Some("base prod")),
            ("tag", Some("base prod tag")),
            ("prod", Some("base prod")),
            ("prod tag", Some("base prod tag")),
            ("prod tag base", Some("prod tag base")),
            ("base", None),
            ("base staging", None),
        ] {
            let merged = merge_files(&words("base prod"), &words(given), |one, other| one == other);
            assert_eq!(merged.ok(), expected.map(words), "{given}");
        }
    }

    #[test]
    fn rule_80_variant_that_is_not_named_stays() {
        let parse = |text: &str| -> Vec<VariantSource> { crds::yaml::from_str(text).unwrap() };
        let recorded = parse("[{name: a, paths: [a]}, {name: b, paths: [b]}]");
        let merge = |given| merge_variants(&recorded, &parse(given), |old, new| Ok(merge_words(old, new))).ok();
        assert_eq!(merge("[]").unwrap(), recorded);
        assert_eq!(
            merge("[{name: b, paths: [c]}]").unwrap(),
            parse("[{name: a, paths: [a]}, {name: b, paths: [b, c]}]")
        );
        assert_eq!(merge("[{name: c}, {name: a}, {name: b}]").unwrap()[1..], recorded);
        assert_eq!(merge("[{name: c}]"), None);
    }

    #[test]
    fn recorded_image_does_not_override_a_given_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "image: {tag: v2}").unwrap();
        let path = file.path().display().to_string();
        assert!(check_overridden("image.tag", "v1", &[path.as_str()]).is_err());
        check_overridden("image.tag", "v2", &[path.as_str()]).unwrap();
        check_overridden("proxy.image", "v1", &[path.as_str()]).unwrap();
    }
}
