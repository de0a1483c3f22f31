use std::path::Path;

use clap::Parser;
use store::{Op, Store};

use super::*;
use crate::common::keys;

#[derive(Parser)]
struct CommandLine {
    #[command(subcommand)]
    command: StoreCommand,
}

fn parse(line: &str) -> Result<StoreCommand, clap::Error> {
    CommandLine::try_parse_from(std::iter::once("store").chain(line.split_whitespace())).map(|line| line.command)
}

#[test]
fn ambiguous_command_lines_are_rejected() {
    let valid = [
        "backup --config c --to f",
        "backup --from-dir d --to f --all-entries",
        "restore --config c --from f --id controller-2 --renamed-from old -o json",
        "inspect --config c --get meta/epoch",
    ];
    for line in valid {
        assert!(parse(line).is_ok(), "{line}: {:?}", parse(line).err());
    }
    let invalid = [
        "backup --to f",
        "backup --config c",
        "backup --config c --from-dir d --to f",
        "backup --config c --to f --all-entries",
        "restore --config c",
        "inspect --config c",
    ];
    for line in invalid {
        assert!(parse(line).is_err(), "{line}");
    }
}

fn config(dir: &Path, data_dir: &str) -> PathBuf {
    let text = format!(
        "id: controller-1\ndataDir: {}\nlisten: {{agents: '127.0.0.1:1', dashboard: '127.0.0.1:2', operations: \
         '127.0.0.1:3'}}\ntls: {{dir: /tls}}\nstore:\n  cluster: playground\n  replicas:\n  - {{id: controller-1, \
         number: 1, url: 'https://127.0.0.1:1'}}\n",
        dir.join(data_dir).display()
    );
    let path = dir.join(format!("{data_dir}.yaml"));
    std::fs::write(&path, text).unwrap();
    path
}

async fn open_store(config: &Path) -> Store {
    let config = read_config(config, None).unwrap();
    let config = store::Config {
        bootstrap: store::Bootstrap::Form,
        cluster: config.store.cluster,
        id: config.id,
        data_dir: config.data_dir,
        replicas: config.store.replicas,
        http_client: None,
        tick: store::Config::TICK,
        journal: store::JournalLimits::default(),
    };
    let (store, _router) = Store::open(config).await.unwrap();
    store.leadership().wait_for(|view| view.fence.is_some()).await.unwrap();
    store
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_backup_restores_with_an_epoch_above_the_stored_one() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (config(dir.path(), "old"), config(dir.path(), "new"));
    let store = open_store(&old).await;
    // An epoch from a clock that was far ahead, so the current time alone would not exceed it.
    let future_epoch = now_seconds() + 1_000_000;
    let put = Op::Put { key: keys::EPOCH.to_owned(), value: future_epoch.to_string().into() };
    store.txn(None, Vec::new(), vec![put]).await.unwrap();
    store.close().await;

    let display = |path: &Path| path.display().to_string();
    let file = dir.path().join("backup");
    let from = display(&dir.path().join("old"));
    run(parse(&format!("backup --from-dir {from} --all-entries --to {}", display(&file))).unwrap()).await.unwrap();
    let restore = format!("restore --config {} --from {}", display(&new), display(&file));
    run(parse(&restore).unwrap()).await.unwrap();
    let second_restore_error = run(parse(&restore).unwrap()).await.unwrap_err().to_string();
    assert!(second_restore_error.contains("is not empty"), "{second_restore_error}");

    let store = open_store(&new).await;
    assert_eq!(store.get(keys::EPOCH).await.unwrap().unwrap().value, future_epoch.to_string());
    assert_eq!(store.embedded().unwrap().epoch(), future_epoch + 1);
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_of_a_newer_format_is_not_restored() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_store(&config(dir.path(), "old")).await;
    let newer = crds::RECORD_FORMAT + 1;
    let put = Op::Put { key: keys::FORMAT.to_owned(), value: newer.to_string().into() };
    store.txn(None, Vec::new(), vec![put]).await.unwrap();
    store.close().await;

    let root = dir.path().display();
    run(parse(&format!("backup --from-dir {root}/old --all-entries --to {root}/backup")).unwrap()).await.unwrap();
    let restore = format!("restore --config {} --from {root}/backup", config(dir.path(), "new").display());
    let error = run(parse(&restore).unwrap()).await.unwrap_err();
    assert_eq!(error.downcast_ref(), Some(&format::NewerFormat(newer)));
    assert!(!dir.path().join("new").exists());
}

#[tokio::test]
async fn restore_is_rejected_for_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let path = config(dir.path(), "data");
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, format!("{text}  etcd: {{endpoints: ['127.0.0.1:2379']}}\n")).unwrap();
    let line = format!("restore --config {} --from nothing", path.display());
    let error = format!("{:#}", run(parse(&line).unwrap()).await.unwrap_err());
    let expected = if cfg!(feature = "etcd") { "restore it with etcdctl" } else { "no etcd backend" };
    assert!(error.contains(expected), "{error}");
    assert!(!dir.path().join("data").exists());
}
