use serde_json::json;

use super::*;

fn object(name: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\n")
}

/// Builds an archive without the checks of `tar::Builder`.
fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (kind, path, content) in entries {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.as_gnu_mut().unwrap().set_real_size(0);
        header.set_entry_type(*kind);
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content.as_bytes()).unwrap();
    }
    builder.into_inner().unwrap().finish().unwrap()
}

fn object_names(files: &[(&str, &str)]) -> Result<Vec<String>, Error> {
    let mut entries = vec![(EntryType::XGlobalHeader, "pax_global_header", "6 a=b\n"), (EntryType::Directory, ".", "")];
    entries.extend(files.iter().map(|(path, content)| (EntryType::Regular, *path, *content)));
    Ok(unpack(&archive(&entries))?.manifests().map(|manifest| manifest.unwrap().object().name).collect())
}

#[test]
fn packed_manifests_are_unpacked_unchanged() {
    let manifests =
        ["on", "0644", "\u{85}\u{0}😀\n"].map(|x| Manifest(json!({"apiVersion": "v1", "kind": "A", "x": x})));
    let layer = pack(&manifests).unwrap();
    assert_eq!(unpack(&layer).unwrap().manifests().map(Result::unwrap).collect::<Vec<_>>(), manifests);
    for length in 0..layer.len() {
        assert!(unpack(&layer[..length]).is_err(), "truncated to {length} bytes");
    }
    assert!(unpack(&layer.repeat(2)).is_err());
}

#[test]
fn other_files_are_ignored() {
    let names = object_names(&[
        ("README.md", "a: b: c"),
        ("._a.yaml", "\0"),
        ("./a.yaml", &format!("---\n{}---\n# empty\n---\n{}", object("a"), object("b"))),
        ("dir/c.json", r#"{"apiVersion": "v1", "kind": "ConfigMapList", "items": [{"metadata": {"name": "c"}}]}"#),
        ("values.yaml", "replicas: 1"),
    ]);
    assert_eq!(names.unwrap(), ["a", "b", "c"]);
}

#[test]
fn kustomization_selects_files() {
    let names = object_names(&[
        ("a.yaml", &object("a")),
        ("base/kustomization.yml", "resources: [../b, ..]"),
        ("b", &object("b")),
        ("unlisted.yaml", &object("unlisted")),
        ("unlisted/kustomization.yaml", "namespace: shop"),
        ("kustomization.yaml", "kind: Kustomization\nresources: [./a.yaml, base/]\npatches: []"),
    ]);
    assert_eq!(names.unwrap(), ["a", "b"]);
}

#[test]
fn invalid_files_are_refused_by_name() {
    for (path, content, expected) in [
        ("kustomization.yaml", "resources: [a.yaml]\nnamespace: shop", "sets namespace; render it first"),
        ("dir/kustomization.yaml", "resources: ['https://token@example.com']", "lists a URL"),
        ("kustomization.yaml", "resources: [../a.yaml]", "not in the artifact"),
        ("chart/Chart.yaml", "apiVersion: v2", "Helm chart; render it first"),
        ("b.yaml", "kind: ConfigMap", "line 1: "),
        ("b.yaml", "apiVersion: v1\nkind: ConfigMap\n---\ndata: {}", "line 4: "),
        ("./a.yaml", "", "twice"),
        ("../README", "", "path traversal"),
        ("dir/../b.yaml", "", "path traversal"),
        ("/etc/b.yaml", "", "path traversal"),
    ] {
        let message = object_names(&[("a.yaml", &object("a")), (path, content)]).unwrap_err().to_string();
        assert!(message.starts_with(&format!("entry '{path}': ")) && message.contains(expected), "{message}");
    }
    assert!(matches!(object_names(&[("README.md", "")]), Err(Error::NotManifests(_))));
}

#[test]
fn links_and_special_files_are_refused() {
    let kinds = [EntryType::Symlink, EntryType::Link, EntryType::GNUSparse, EntryType::Fifo];
    let sparse = archive(&[(EntryType::XHeader, "pax", "22 GNU.sparse.major=1\n"), (EntryType::Regular, "x", "")]);
    for layer in kinds.map(|kind| archive(&[(kind, "x", "")])).iter().chain([&sparse]) {
        let message = unpack(layer).unwrap_err().to_string();
        assert!(message.starts_with("entry 'x': ") && message.contains("not allowed"), "{message}");
    }
}

#[test]
fn decompression_bombs_are_refused() {
    let large = " ".repeat(MAX_FILE_BYTES + 1);
    let (file, header) = ((EntryType::Regular, "a.yaml", ""), &large[..MAX_HEADER_BYTES]);
    for entries in [
        vec![(EntryType::Regular, "a.yaml", large.as_str())],
        vec![(EntryType::Regular, "a", large.as_str()), (EntryType::XGlobalHeader, "b", large.as_str())],
        vec![(EntryType::GNULongName, "a", header), file],
        vec![(EntryType::XHeader, "a", header), file],
        vec![(EntryType::Directory, "a", ""); MAX_ENTRIES + 1],
    ] {
        let error = unpack(&archive(&entries)).unwrap_err();
        assert!(error.is_too_large(), "{error}");
    }
}
