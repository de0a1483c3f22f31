//! The events that an open page gets while hub, store and leader change.

use crds::{Fence, Report, ReportOutcome, RolloutAssignmentStatus, WorkloadObservation};
use futures::StreamExt as _;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::*;
use crate::bus::Subscription;
use crate::hub::{HubCache, HubRollout, Item};
use crate::keys;
use crate::records::put;
use crate::test_world::{commit, names, pictures};

/// A page that is open on a hub with the member `m000`.
struct Page {
    pictures: Arc<Pictures>,
    leadership: watch::Sender<Leadership>,
    board: Arc<Board>,
    changes: Subscription,
    updates: broadcast::Receiver<Update>,
}

impl Page {
    fn open() -> Self {
        let (pictures, leadership) = (pictures(&names(1)), watch::Sender::default());
        let board = Board::new(Arc::clone(&pictures), leadership.subscribe(), "fleet".to_owned());
        let mut changes = pictures.bus.subscribe();
        board.refresh(changes.take_dirty(), false);
        let (_, updates) = board.subscribe();
        Self { pictures, leadership, board, changes, updates }
    }

    /// The data of the events of this name since the last call.
    fn told(&mut self, name: &str) -> Vec<Value> {
        self.board.refresh(self.changes.take_dirty(), false);
        std::iter::from_fn(|| self.updates.try_recv().ok()).filter_map(|update| data(&update, name)).collect()
    }

    /// Puts the rollout "checkout" on the hub, readable or not.
    fn apply(&self, uid: &str, spec: &Value) {
        let metadata = json!({"name": "checkout", "uid": uid, "resourceVersion": "1", "generation": 1});
        let text = json!({"metadata": metadata, "spec": spec}).to_string();
        let item = Item::of(RawValue::from_string(text).unwrap()).unwrap();
        let rollout = HubRollout::read(&item).unwrap_or_else(|problem| HubRollout::unread(&item, problem));
        self.pictures.change_hub(|hub| hub.put(rollout));
    }

    /// Gives the member a new assignment of the rollout with this uid.
    fn assign(&self, uid: &str) {
        let spec = json!({
            "member": "m000", "rollout": {"name": "checkout", "uid": uid, "run": 1}, "revision": "7a", "intent": "Apply",
            "fence": Fence { epoch: 1, generation: 0 }, "deadlineSeconds": 600,
        });
        commit(&self.pictures, vec![put(keys::assignment("m000", "checkout"), &spec).unwrap()]);
    }

    /// Lets the member answer its assignment: it is healthy at `v2`.
    fn report(&self, message: &str) {
        let spec = self.pictures.mirror().assignment("m000", "checkout").unwrap().spec.clone();
        let status = RolloutAssignmentStatus {
            fence: spec.fence,
            outcome: ReportOutcome::Healthy,
            message: message.to_owned(),
            workload: Some(WorkloadObservation { images: [("app".into(), "v2".into())].into(), ..Default::default() }),
            ..RolloutAssignmentStatus::default()
        };
        commit(&self.pictures, vec![put(keys::report("m000", "checkout"), &Report::new(&spec, status)).unwrap()]);
    }
}

/// The data of an event that has this name, read by lines as a browser does.
fn data(update: &Update, name: &str) -> Option<Value> {
    let text = String::from_utf8(update.text().to_vec()).unwrap();
    let line = text.strip_prefix(&format!("event: {name}\ndata: "))?.split(['\r', '\n']).next()?;
    Some(serde_json::from_str(line).unwrap())
}

fn spec(member: &str) -> Value {
    json!({
        "targetClusters": [member],
        "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
        "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}},
    })
}

#[test]
fn a_rollout_is_told_once_replaced_by_one_of_its_name_and_removed_when_a_list_lacks_it() {
    let mut page = Page::open();
    page.apply("old", &spec("m000"));
    assert_eq!(page.told("rollout")[0]["steps"], json!([10, 100]));
    page.apply("old", &spec("m000"));
    assert!(page.told("rollout").is_empty());
    page.apply("new", &spec("m000"));
    assert!(page.told("rollout-removed").is_empty(), "the page knows it by its name");
    assert_eq!(page.board.rollouts()[0].uid, "new");
    page.pictures.change_hub(|hub| {
        *hub = HubCache::default();
        hub.fill(Vec::new(), &names(1))
    });
    assert_eq!(page.told("rollout-removed"), [json!({"name": "checkout"})]);
}

#[test]
fn a_rollout_that_can_not_be_read_is_shown_with_the_field_that_is_to_blame() {
    let mut page = Page::open();
    page.apply("u", &json!({"workload": 7}));
    let waiting = page.told("rollout")[0]["waitingOn"].to_string();
    assert!(waiting.contains("spec.workload"), "{waiting}");
}

#[test]
fn semantics_08_a_rollout_is_shown_anew_when_the_member_that_it_waits_for_joins() {
    let mut page = Page::open();
    page.apply("u", &spec("latecomer"));
    let before = page.told("rollout")[0]["waitingOn"].clone();
    assert!(before.to_string().contains("latecomer"), "{before}");
    page.pictures.change_hub(|hub| hub.add_member("latecomer"));
    assert_ne!(page.told("rollout")[0]["waitingOn"], before);
}

#[test]
fn a_report_about_an_earlier_assignment_or_another_rollout_is_not_shown_as_the_answer() {
    let mut page = Page::open();
    let shown = |page: &mut Page| {
        let workload = page.told("cluster")[0]["workloads"][0].clone();
        json!([workload["outcome"], workload["message"], workload["images"]["app"]])
    };
    page.assign("u");
    assert_eq!(shown(&mut page), json!([null, "", null]));
    page.report("well");
    assert_eq!(shown(&mut page), json!(["Healthy", "well", "v2"]));
    page.assign("u");
    assert_eq!(shown(&mut page), json!([null, "", "v2"]), "it still runs that");
    page.assign("created again");
    assert_eq!(shown(&mut page), json!([null, "", null]));
}

#[test]
fn an_agents_message_can_not_forge_an_event() {
    let mut page = Page::open();
    let forged = "\r\n\nevent: rollout-removed\ndata: {\"name\": \"checkout\"}\n\n";
    page.assign("u");
    page.report(forged);
    assert_eq!(page.told("cluster")[0]["workloads"][0]["message"], forged);
}

#[test]
fn a_heartbeat_costs_a_page_one_age_and_a_later_page_finds_it_in_its_snapshot() {
    let mut page = Page::open();
    page.pictures.hear_here("m000");
    assert!(page.told("cluster").is_empty());
    page.board.tell_time();
    page.board.tell_time();
    let aged: Vec<_> = page.told("time").iter().map(|time| time["heartbeatAgeMillis"]["m000"].is_u64()).collect();
    assert_eq!(aged, [true, false]);
    let snapshot = data(&page.board.subscribe().0, "snapshot").unwrap();
    assert!(snapshot["clusters"][0]["lastHeartbeatAgeMillis"].is_u64(), "{snapshot}");
}

#[test]
fn a_page_is_told_of_a_new_leader_and_of_its_loss_but_not_of_each_election_that_fails() {
    let mut page = Page::open();
    for (leader, term, events) in [(Some("c1"), 3, 1), (None, 4, 1), (None, 5, 0), (Some("c2"), 6, 1)] {
        page.leadership.send_replace(Leadership { leader: leader.map(str::to_owned), term, ..Leadership::default() });
        let ids: Vec<_> = page.told("leader").iter().map(|told| told["id"].clone()).collect();
        assert_eq!(ids, vec![json!(leader); events], "term {term}");
    }
}

#[tokio::test]
async fn a_page_of_some_rollouts_hears_of_those_and_of_their_members_alone() {
    let mut page = Page::open();
    let narrowed = |name: &str| Box::pin(narrowed_updates(Arc::clone(&page.board), Arc::new([name.to_owned()].into())));
    let (mut own, mut other) = (narrowed("checkout"), narrowed("basket"));
    for stream in [&mut own, &mut other] {
        let snapshot = data(&stream.next().await.unwrap(), "snapshot").unwrap();
        assert_eq!((&snapshot["clusters"], &snapshot["rollouts"]), (&json!([]), &json!([])));
    }
    page.apply("u", &json!({}));
    page.assign("u");
    page.pictures.hear_here("m000");
    page.told("rollout");
    assert_eq!(data(&own.next().await.unwrap(), "rollout").unwrap()["name"], "checkout");
    assert_eq!(data(&own.next().await.unwrap(), "cluster").unwrap()["name"], "m000");
    assert!(data(&own.next().await.unwrap(), "time").unwrap()["heartbeatAgeMillis"]["m000"].is_u64());
    assert_eq!(data(&other.next().await.unwrap(), "time").unwrap()["heartbeatAgeMillis"], json!({}));
}

#[tokio::test]
async fn a_page_of_some_rollouts_loses_a_member_that_has_no_part_in_them_any_more() {
    let mut page = Page::open();
    page.apply("u", &json!({}));
    page.assign("u");
    page.told("rollout");
    let mut own = Box::pin(narrowed_updates(Arc::clone(&page.board), Arc::new(["checkout".to_owned()].into())));
    let snapshot = data(&own.next().await.unwrap(), "snapshot").unwrap();
    assert_eq!(snapshot["clusters"][0]["workloads"][0]["rollout"], "checkout");
    commit(&page.pictures, vec![federated_store::Op::Delete { key: keys::assignment("m000", "checkout") }]);
    page.told("cluster");
    let mut removals = own.take(3).filter_map(|update| std::future::ready(data(&update, "cluster-removed")));
    assert_eq!(removals.next().await.unwrap()["name"], "m000");
}
