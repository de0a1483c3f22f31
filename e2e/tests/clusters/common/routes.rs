//! Finds the routes of the controller's routers in their source, because axum cannot list them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Returns the path of every route, with its placeholders.
pub fn list_routes() -> BTreeSet<String> {
    let mut routes = BTreeSet::new();
    for part in ["global-controller/src", "libs/rollout-client/src", "libs/store/src"] {
        for file in source_files(&e2e::repository().join(part)) {
            let text = std::fs::read_to_string(&file).unwrap();
            let product_code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let arguments =
                product_code.split(".route(").skip(1).filter_map(|rest| rest.trim_start().strip_prefix('"'));
            routes.extend(arguments.filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())));
        }
    }
    assert!(routes.len() > 30, "{routes:?}");
    routes
}

/// Returns the Rust source files under a directory, excluding tests.
fn source_files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(source_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs")
            && !path.to_string_lossy().ends_with("_test.rs")
        {
            found.push(path);
        }
    }
    found
}
