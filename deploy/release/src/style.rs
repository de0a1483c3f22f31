//! Rejects a tuple as a function parameter, which Clippy has no lint for.
//!
//! Only the outermost pattern and type of a parameter count, so `Vec<(A, B)>`, `Option<(A, B)>` and an extractor such
//! as `Path((a, b))` are allowed. Type aliases are not resolved.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::modules::workspace_members;
use crate::tokens::{is_word_char, tokenize};

/// The workspace members that no release contains.
const UNSHIPPED_MEMBERS: [&str; 3] = ["deploy/release", "e2e", "e2e/fuzz"];
const TUPLE_MESSAGE: &str = "a parameter of this function is a tuple; use separate parameters or a struct";

/// Checks the build script and the `src` directory of every shipped crate. Returns the number of files checked.
///
/// # Errors
///
/// Lists each violation with its file, line and fix.
pub fn check(repository: &Path) -> Result<usize> {
    let mut files = Vec::new();
    for member in workspace_members(repository)? {
        if !UNSHIPPED_MEMBERS.contains(&member.as_str()) {
            collect_rust_files(&repository.join(&member).join("build.rs"), &mut files)?;
            collect_rust_files(&repository.join(&member).join("src"), &mut files)?;
        }
    }
    files.sort();
    let mut report = Vec::new();
    for file in &files {
        let name = file.strip_prefix(repository)?.display();
        let source = fs::read_to_string(file).with_context(|| format!("failed to read {name}"))?;
        report.extend(find_violations(&source).iter().map(|line| format!("{name}:{line}: {TUPLE_MESSAGE}")));
    }
    ensure!(report.is_empty(), "the code does not follow the style in CONTRIBUTING.md\n{}", report.join("\n"));
    Ok(files.len())
}

fn collect_rust_files(path: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path).with_context(|| format!("failed to list {}", path.display()))? {
            collect_rust_files(&entry?.path(), files)?;
        }
    } else if path.is_file() && path.extension().is_some_and(|extension| extension == "rs") {
        files.push(path.to_owned());
    }
    Ok(())
}

/// Returns the line of each violation.
fn find_violations(source: &str) -> Vec<usize> {
    let tokens = tokenize(source);
    let texts: Vec<&str> = tokens.iter().map(|token| token.text).collect();
    let mut violations = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        if let ["fn", name, rest @ ..] = &texts[index..]
            && name.starts_with(is_word_char)
            && has_tuple_parameter(rest)
        {
            violations.push(token.line);
        }
    }
    violations
}

/// `signature` starts after the function's name.
fn has_tuple_parameter(signature: &[&str]) -> bool {
    let (items, rest) = split_list(signature);
    if signature.starts_with(&["<"]) {
        // The list was that of the generic parameters.
        return has_tuple_parameter(rest);
    }
    // The last colon separates the pattern from the type. A struct pattern may contain further ones.
    items.iter().any(|parameter| parameter.rsplitn(2, |token| *token == ":").any(is_tuple))
}

/// Returns true if a pattern or type is a tuple or a reference to one. `&(dyn Error + Send)` has no comma, and is not.
fn is_tuple(tokens: &[&str]) -> bool {
    match tokens {
        ["&" | "mut", rest @ ..] | ["'", _, rest @ ..] => is_tuple(rest),
        ["(", ..] => split_list(tokens).0.len() > 1,
        _ => false,
    }
}

/// Splits the bracketed list at the start of `tokens` at its own commas. Returns the items, and the tokens after it.
fn split_list<'a>(tokens: &'a [&'a str]) -> (Vec<&'a [&'a str]>, &'a [&'a str]) {
    let mut items = Vec::new();
    let mut item_start = 1;
    let mut depth = 1;
    for (index, token) in tokens.iter().enumerate().skip(1) {
        let is_arrow = tokens[index - 1..=index] == ["-", ">"];
        match *token {
            "(" | "[" | "{" | "<" => depth += 1,
            ")" | "]" | "}" | ">" if !is_arrow => depth -= 1,
            _ => {}
        }
        if depth == 0 || (depth == 1 && *token == ",") {
            items.push(&tokens[item_start..index]);
            item_start = index + 1;
        }
        if depth == 0 {
            return (items, &tokens[index + 1..]);
        }
    }
    (items, &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shipped_sources_fail_the_check() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("Cargo.toml"), "[workspace]\nmembers = [\"x\", \"e2e\"]").unwrap();
        for name in ["x/src/a/b.rs", "x/tests/a.rs", "x/examples/a.rs", "e2e/src/lib.rs"] {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "fn f(a: (A, B)) {\n    b.filter(|_| c)\n}").unwrap();
        }
        let report = check(dir.path()).unwrap_err().to_string();
        assert_eq!(report.lines().skip(1).collect::<Vec<_>>(), [format!("x/src/a/b.rs:1: {TUPLE_MESSAGE}")]);
    }

    #[test]
    fn each_spelling_is_rejected() {
        for source in [
            "fn f(&self, (a, b): Alias);",
            "fn f(&(a, b): &Alias);",
            "fn f(\n    a: Map<A, B>,\n    b: &'a mut (a::A, B),\n);",
            "fn f<F: Fn(A) -> B>(f: impl Fn() -> A, b: (A, B));",
        ] {
            assert_eq!(find_violations(source).len(), 1, "{source}");
        }
    }

    #[test]
    fn similar_forms_are_allowed() {
        for source in [
            "a.filter(|(_, b)| b).map(|_| c).map(|(a, b): (A, B)| a)",
            "// a.filter(|_| b)\n\"fn f(a: (A, B))\"",
            "fn f(a: Vec<(A, B)>, b: &[(A, B)], c: Option<(A, B)>, d: Map<A, (B, C)>) -> (A, B);",
            "fn f<F: Fn((A, B))>(a: impl Fn((A, B)) -> (A, B), b: fn((A, B)));",
            "fn f(Path((a, b)): Path<(A, B)>, c: &(dyn Trait<A, B> + Send), (): ());",
        ] {
            assert!(find_violations(source).is_empty(), "{source}");
        }
    }
}
