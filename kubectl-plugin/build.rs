//! Adds `static_nss.c` to a build that links glibc statically, as a release for Linux does.

use std::env;

fn main() {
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
