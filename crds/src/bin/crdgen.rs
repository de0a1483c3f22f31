//! Generates the CRD manifests. `crdgen DIR` writes one file per CRD, and `crdgen --check DIR` fails if a file is out
//! of date.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

const HEADER: &str = "# Code generated from crds/src by `make fix`. DO NOT EDIT.\n";

fn main() -> ExitCode {
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    let check = arguments.first().is_some_and(|first| first == "--check");
    if check {
        arguments.remove(0);
    }
    let [dir] = arguments.as_slice() else {
        eprintln!("usage: crdgen [--check] DIR");
        return ExitCode::from(2);
    };
    match run(Path::new(dir), check) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("crdgen: {message}");
            ExitCode::FAILURE
        }
    }
}

fn run(dir: &Path, check: bool) -> Result<(), String> {
    let mut stale = Vec::new();
    for (file, crd) in crds::custom_resource_definitions() {
        let path: PathBuf = dir.join(file);
        let body =
            crds::yaml::to_readable_string(&crd).map_err(|error| format!("failed to serialize {file}: {error}"))?;
        let text = format!("{HEADER}{body}");
        if check {
            if std::fs::read_to_string(&path).ok().as_deref() != Some(text.as_str()) {
                stale.push(path.display().to_string());
            }
        } else {
            std::fs::write(&path, text).map_err(|error| format!("failed to write {}: {error}", path.display()))?;
        }
    }
    if stale.is_empty() {
        Ok(())
    } else {
        Err(format!("generated files are out of date (run `make fix`): {}", stale.join(", ")))
    }
}
