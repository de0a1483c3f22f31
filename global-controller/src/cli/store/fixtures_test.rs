//! Opens the fixtures in `e2e/fixtures`, and finds every field of every record that an earlier commit has stored.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::{
    AgentInfo, AgentProblem, ClusterScopeRollout, DecisionRecord, FullPayload, ManifestBundle, MeasurementRound,
    MemberCluster, Report, RolloutAction, RolloutAnalysisTemplate, RolloutAssignment, RolloutAssignmentSpec,
    RolloutPolicy, RolloutStrategy, RunRecord,
};
use e2e::fixture::{CONTROLLER, Fixture, LostFields, MEMBERS};
use futures::StreamExt as _;
use rollout_core::{MemberRecord, RetainedState, RunHistoryEntry};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use store::{Bootstrap, Config, JournalLimits, KeyChange, ReplicaConfig, Store, WatchEvent};

use crate::common::keys::Key;
use crate::common::records::{self, migrations};
use crate::reconciler::consistency;
use crate::status::history;
use crate::status::history::changes::ChangeEvent;
use crate::testing::replica::TestReplica;

/// The fields of format 1 that no migration keeps. All of them belong to `analysis.compare`.
const DROPPED_FROM_FORMAT_1: [&str; 5] =
    ["/compare/", "/comparison/", "/control/", "/gating/degradedUntil/", "/history/sharedAt/"];

/// Compares a record, after its migration, with what the current code would write. Returns its kind, such as `Header`.
fn check_record(lost: &mut LostFields, key: &str, value: &[u8]) -> String {
    let parsed = Key::parse(key).unwrap_or_else(|| panic!("{key} is unknown"));
    let kind: String = format!("{parsed:?}").chars().take_while(char::is_ascii_alphabetic).collect();
    if let Some(current) = decode_and_encode(&parsed, key, value) {
        let json = records::to_json(value);
        let migrated = migrations::migrate(key, std::str::from_utf8(&json).unwrap());
        lost.compare(key, &kind, &serde_json::from_str(&migrated).unwrap(), &current);
    }
    kind
}

fn assert_nothing_is_lost(LostFields(mut lost): LostFields, fixture: &Fixture) {
    if fixture.dir.ends_with("format-1") {
        lost.retain(|path, _| !DROPPED_FROM_FORMAT_1.iter().any(|field| format!("{path}/").contains(field)));
    }
    assert!(lost.is_empty(), "{} needs a migration for: {lost:#?}", fixture.dir.display());
}

/// Returns a record as the current code would write it, or `None` if it is not JSON.
fn decode_and_encode(parsed: &Key<'_>, key: &str, value: &[u8]) -> Option<Value> {
    fn convert<T: Serialize + DeserializeOwned>(key: &str, value: &[u8]) -> Value {
        let record = records::parse::<T>(key, value).unwrap_or_else(|error| panic!("{key}: {error}"));
        // Going through text gives a float the digits that the store would have.
        serde_json::from_str(&serde_json::to_string(&record).unwrap()).unwrap()
    }
    let convert = match parsed {
        Key::Format | Key::Epoch | Key::UploadComplete { .. } => convert::<i64>,
        Key::Recovery => convert::<records::RecoveryRecord>,
        Key::Rewind => convert::<records::RewindEvidence>,
        Key::Hub => convert::<records::HubRecord>,
        Key::Header { .. } => convert::<records::HeaderRecord>,
        Key::Plan { .. } => convert::<records::PlanRecord>,
        Key::History { .. } => convert::<Vec<RunHistoryEntry>>,
        Key::Payload { .. } => convert::<FullPayload>,
        Key::Member { .. } => convert::<MemberRecord>,
        Key::Assignment { .. } => convert::<RolloutAssignmentSpec>,
        Key::Report { .. } => convert::<Report>,
        Key::Info { .. } => convert::<AgentInfo>,
        Key::Reachability { .. } => convert::<records::ReachabilityRecord>,
        Key::Ahead { .. } => convert::<records::AheadRecord>,
        Key::Problem { .. } => convert::<AgentProblem>,
        Key::Binding { .. } => convert::<records::BindingRecord>,
        Key::ObservedCluster { .. } => convert::<records::ObservedCluster>,
        Key::Enrollment { .. } => convert::<records::EnrollmentRecord>,
        Key::UploadedAssignment { .. } => convert::<RolloutAssignment>,
        Key::Claims { .. } => convert::<records::ClaimsRecord>,
        Key::Rejections { .. } => convert::<rollout_core::Rejections>,
        Key::Retained { .. } => convert::<RetainedState>,
        Key::Fact { key: fact, .. } => {
            let fact = records::parse_fact(key, fact, value).unwrap_or_else(|error| panic!("{key}: {error}"));
            return Some(serde_json::from_str(&serde_json::to_string(&fact).unwrap()).unwrap());
        }
        Key::Outbox => convert::<records::OutboxRecord>,
        Key::Decision { .. } => convert::<DecisionRecord>,
        Key::Journal => match key.split('/').nth(2) {
            Some("runs") => convert::<Vec<RunRecord>>,
            Some("decisions" | "overlaps") => convert::<DecisionRecord>,
            Some("curves") => convert::<MeasurementRound>,
            Some("changes") => convert::<Vec<ChangeEvent>>,
            _ => panic!("{key} is in an unknown partition"),
        },
        Key::ArtifactChunk => {
            // The fixtures' artifacts have one chunk.
            ManifestBundle::from_bytes(value).unwrap();
            return None;
        }
        Key::ClaimsVersion | Key::ObsoleteAlert => return None,
    };
    Some(convert(key, value))
}

/// Returns every record of a data directory, including the versions that only its write-ahead log still has.
async fn read_all_versions(fixture: &Fixture, archive: &str) -> Vec<(String, bytes::Bytes)> {
    let dir = tempfile::tempdir().unwrap();
    fixture.unpack_store(archive, dir.path()).unwrap();
    let config = Config {
        bootstrap: Bootstrap::Form,
        cluster: "playground".to_owned(),
        id: CONTROLLER.to_owned(),
        data_dir: dir.path().to_owned(),
        replicas: vec![ReplicaConfig { id: CONTROLLER.to_owned(), raft_id: 1, url: "https://127.0.0.1:1".to_owned() }],
        http_client: None,
        tick: Config::TICK,
        journal: JournalLimits { bytes: u64::MAX, long_retention: Duration::MAX, short_retention: Duration::MAX },
    };
    let (store, _router) = Store::open(config).await.unwrap();
    let latest = store.range("", None, 10_000).await.unwrap();
    assert!(!latest.more);
    let mut versions: Vec<_> = latest.items.into_iter().map(|item| (item.key, item.value)).collect();
    // The store replays its log into the watch history, which starts at the snapshot.
    for revision in (0..latest.revision).rev() {
        let Some(WatchEvent::Changes { changes, .. }) = store.watch("", revision).next().await else { break };
        versions.extend(changes.into_iter().filter_map(|KeyChange { key, value }| Some((key, value?))));
    }
    store.close().await;
    versions
}

#[tokio::test(flavor = "multi_thread")]
async fn every_field_in_a_data_directory_is_found() {
    let expected = "Ahead ArtifactChunk Assignment Binding Claims ClaimsVersion Decision Enrollment Epoch Fact Header History Hub \
                    Info Journal Member ObservedCluster Outbox Payload Plan Problem Reachability Recovery Report Retained Rewind \
                    UploadComplete UploadedAssignment";
    for fixture in Fixture::all() {
        let (mut lost, mut kinds) = (LostFields::default(), BTreeSet::new());
        for archive in ["store.tar.gz", "recovered-store.tar.gz"] {
            for (key, value) in read_all_versions(&fixture, archive).await {
                kinds.insert(check_record(&mut lost, &key, &value));
            }
        }
        assert_nothing_is_lost(lost, &fixture);
        let missing: Vec<_> = expected.split_whitespace().filter(|kind| !kinds.contains(*kind)).collect();
        assert_eq!(missing, [""; 0], "{}", fixture.dir.display());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_is_restored_with_every_field_and_the_history() {
    for fixture in Fixture::all() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fixture.unpack_backup(file.path()).unwrap();
        let replica = TestReplica::restored(file.path()).await;
        let mut lost = LostFields::default();
        for item in replica.store.range("", None, 10_000).await.unwrap().items {
            check_record(&mut lost, &item.key, &item.value);
        }
        assert_nothing_is_lost(lost, &fixture);

        replica.set_rollouts(Vec::new());
        let findings = consistency::check(&replica.caches, &replica.store, &replica.metrics).await.unwrap();
        assert_eq!(findings.faults, []);
        let runs = history::list_runs(&replica.store, |_| true, None, 100).await.unwrap().runs;
        let outcomes: BTreeSet<_> = runs.iter().filter_map(|record| Some(record.run.outcome?.as_str())).collect();
        assert_eq!(outcomes, ["Abandoned", "Aborted", "Reverted", "RolledBack", "Succeeded", "Superseded"].into());
        replica.close().await;
    }
}

#[test]
fn every_field_of_a_custom_resource_is_found() {
    fn convert<T: Serialize + DeserializeOwned>(object: &Value) -> Value {
        json!(T::deserialize(object).unwrap())
    }
    for fixture in Fixture::all() {
        let (mut lost, mut kinds) = (LostFields::default(), BTreeSet::new());
        for object in ["hub"].into_iter().chain(MEMBERS).flat_map(|cluster| fixture.objects(cluster).unwrap()) {
            let kind = object["kind"].as_str().unwrap().to_owned();
            let current = match kind.as_str() {
                "ClusterScopeRollout" => convert::<ClusterScopeRollout>(&object),
                "MemberCluster" => convert::<MemberCluster>(&object),
                "RolloutAction" => convert::<RolloutAction>(&object),
                "RolloutAnalysisTemplate" => convert::<RolloutAnalysisTemplate>(&object),
                "RolloutAssignment" => convert::<RolloutAssignment>(&object),
                "RolloutPolicy" => convert::<RolloutPolicy>(&object),
                "RolloutStrategy" => convert::<RolloutStrategy>(&object),
                _ => continue,
            };
            lost.compare(&object["metadata"]["name"].to_string(), &kind, &object, &current);
            kinds.insert(kind);
        }
        // The rollout `fields` spells out the default, which is not written back.
        lost.0.remove("ClusterScopeRollout/spec/workload/apiVersion");
        assert_nothing_is_lost(lost, &fixture);
        assert_eq!(kinds.len(), 7, "{kinds:?}");
    }
}
