//! Embeds the member chart, and prepares static linking.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

/// The member chart, relative to this package.
const CHART: &str = "../deploy/charts/rollout-member";

fn main() -> Result<(), Box<dyn Error>> {
    link_static_nss();
    embed_member_chart()
}

/// Writes `member_chart.rs`, a slice with the path and content of each file in the chart.
fn embed_member_chart() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={CHART}");
    let mut files = Vec::new();
    let mut directories = vec![Path::new(CHART).to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|found| found == "yaml" || found == "tpl" || found == "json") {
                files.push((path.strip_prefix(CHART)?.display().to_string(), fs::read_to_string(&path)?));
            }
        }
    }
    // The order of directory entries varies, and builds must be reproducible.
    files.sort();
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("member_chart.rs"), format!("&{files:?}"))?)
}

/// Adds `static_nss.c` to a build that links glibc statically, as a release for Linux does.
fn link_static_nss() {
    println!("cargo::rerun-if-changed=static_nss.c");
    let variable = |name| env::var(name).unwrap_or_default();
    let is_glibc = variable("CARGO_CFG_TARGET_OS") == "linux" && variable("CARGO_CFG_TARGET_ENV") == "gnu";
    let is_static = variable("CARGO_CFG_TARGET_FEATURE").split(',').any(|feature| feature == "crt-static");
    if is_glibc && is_static {
        // The linker is invoked through the C compiler, which compiles the file first.
        let source = format!("{}/static_nss.c", variable("CARGO_MANIFEST_DIR"));
        for argument in ["-fPIE", &source, "-l:libc.a"] {
            println!("cargo::rustc-link-arg-bins={argument}");
        }
    }
}
