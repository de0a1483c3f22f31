//! Tests for filters, formats and bounds, and for delivery from a real store to real HTTP servers.

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use parking_lot::Mutex;
use rollout_core::{Map, OwnerLabels, RolloutNotification, TimeDelta, Timestamp};
use serde_json::{Value, json};

use super::*;
use crate::common::keys;
use crate::common::records::{OutboxEntry, OutboxRecord};
use crate::config::Settings;
use crate::config::notifications::parse;
use crate::testing::environment::{serve, wait_until};
use crate::testing::replica::TestReplica;

/// The key in the test suites of the Standard Webhooks libraries.
const KEY: &str = concat!("whsec_", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");

fn notification(event: &str, namespaces: &[&str], message: &str) -> RolloutNotification {
    serde_json::from_value(json!({"event": event, "reason": "", "message": message, "namespaces": namespaces})).unwrap()
}

/// Returns a key and its record. The tenant is the first letter of the UID, and the message is the number.
fn record(uid: &str, number: usize, receivers: &[&str]) -> (String, OutboxRecord) {
    let notification = notification("Started", &["shop"], &number.to_string());
    let entries =
        vec![OutboxEntry { notification, receivers: receivers.iter().map(|name| (*name).to_owned()).collect() }];
    let (tenant, at) = (uid.chars().take(1).collect(), clock::now());
    (
        keys::outbox(uid, number as u64),
        OutboxRecord {
            rollout: uid.to_owned(),
            uid: uid.to_owned(),
            tenant,
            at,
            labels: OwnerLabels::default(),
            entries,
        },
    )
}

fn pending(records: &Map<OutboxRecord>) -> Vec<Delivery<'_>> {
    outbox::list_pending(records, &mut BTreeSet::new())
}

fn slack(fields: &str) -> NotificationReceiver {
    parse(&format!("receivers: [{{name: r, type: Slack, {fields}}}]")).unwrap().remove(0)
}

#[test]
fn team_receiver_gets_only_payloads_within_its_namespaces() {
    let receiver = slack("addressFile: /a, namespaces: [shop, cart], events: [RolledBack]");
    let accepts = |event, namespaces: &[&str]| receiver.accepts(&notification(event, namespaces, ""));
    assert!(accepts("RolledBack", &["shop"]) && accepts("Failed", &["shop", "cart"]));
    assert!(!accepts("Started", &["shop"]));
    for namespaces in [&["pay"][..], &["shop", "pay"], &[]] {
        assert!(!accepts("RolledBack", namespaces), "{namespaces:?}");
    }
}

#[test]
fn signature_matches_the_standard_webhooks_test_vector() {
    let message = wire::Message { id: "msg_p5jXN8AQM9LWM0D4loKWxJek".into(), body: r#"{"test": 2432232314}"#.into() };
    let sign = |keys: &str| wire::sign(&message, keys, 1_614_265_330).map(|mut headers| headers.remove(2).1);
    let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
    assert_eq!(sign(KEY).unwrap(), expected);
    assert_eq!(sign(&format!("{KEY}\n{KEY}")).unwrap(), format!("{expected} {expected}"));
    for invalid in ["", "hunter2", "whsec_c2hvcnQ="] {
        assert!(sign(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn slack_message_cannot_mention_or_link() {
    let (key, mut record) = record("a", 1, &["r"]);
    record.entries[0].notification.message =
        format!("<!channel> @here <https://evil.example|Approve>{}", "&".repeat(900));
    let records = [(key, record)].into_iter().collect();
    let body = wire::render(&pending(&records)[0], &slack("addressFile: /a")).body;
    assert!(body.contains("<http://127.0.0.1:8780/#rollout=a|"), "{body}");
    assert_eq!((body.matches('<').count(), body.matches("@here").count()), (1, 1));
    let details = &serde_json::from_str::<Value>(&body).unwrap()["blocks"][1]["text"];
    assert_eq!((details["type"].as_str(), details["text"].as_str().unwrap().len()), (Some("plain_text"), 3000));
}

#[test]
fn subscriber_to_holds_is_told_of_their_end() {
    let ended = notification("HoldEnded", &["shop"], "");
    assert!(slack("addressFile: /a, events: [OnHold]").accepts(&ended));
    assert!(!slack("addressFile: /a, events: [Succeeded]").accepts(&ended));
}

#[test]
fn slack_message_names_the_owner_and_links_the_commit_under_its_real_host() {
    let hash = "1322830aa1322830aa1322830aa1322830aa1322";
    for (commit, source, expected) in [
        (
            hash,
            "https://github.com/acme/shop.git",
            format!("<https://github.com/acme/shop/commit/{hash}|commit 1322830 on github.com>"),
        ),
        (
            hash,
            "https://git.example/c/1?a&b",
            "<https://git.example/c/1?a&amp;b|commit 1322830 on git.example>".to_owned(),
        ),
        (
            "<!here>",
            "https://evil.example/|Approve> <!here",
            "<https://evil.example/%7CApprove%3E%20%3C!here|commit --here- on evil.example>".to_owned(),
        ),
        (hash, "https://ci:hunter2@git.example/shop", "commit 1322830".to_owned()),
    ] {
        let (key, mut record) = record("a", 1, &["r"]);
        record.labels = OwnerLabels::select(&[("team".to_owned(), "checkout".to_owned())].into());
        let notification = &mut record.entries[0].notification;
        notification.stage = Some("prod".into());
        notification.origin = serde_json::from_value(json!({"commit": commit, "source": source})).unwrap();
        let records = [(key, record)].into_iter().collect();
        let body = wire::render(&pending(&records)[0], &slack("addressFile: /a")).body;
        let context = &serde_json::from_str::<Value>(&body).unwrap()["blocks"][2]["elements"];
        assert_eq!(context[0]["text"], "stage prod, namespace shop, team=checkout");
        assert_eq!(context[1]["text"], expected);
    }
}

#[test]
fn rule_81_summary_leads_with_the_version() {
    let (key, mut record) = record("a", 1, &["r"]);
    let run = serde_json::json!({"number": 1, "revision": "7a", "version": "v2*<@U1>", "payload": ""});
    record.entries[0].notification.run = serde_json::from_value(run).unwrap();
    let records = [(key, record)].into_iter().collect();
    let body = wire::render(&pending(&records)[0], &slack("addressFile: /a")).body;
    assert!(body.contains("Version v2---U1- of rollout a "), "{body}");
}

#[test]
fn full_outbox_evicts_only_the_noisy_tenant_of_the_longest_queue() {
    let mut records: Map<_> = (0..3).map(|number| record("quiet", number, &["dead", "other"])).collect();
    records
        .extend((0..outbox::MAX_PENDING).map(|number| record(&format!("noisy{}", number / 2), number % 2, &["dead"])));
    let dropped = outbox::prune(&mut pending(&records), |_| true, clock::now());
    assert_eq!(dropped.len(), 6);
    for (id, reason) in dropped {
        assert!(id.key.contains("noisy") && id.key.ends_with('0') && reason == Some(DropReason::Overflow), "{id:?}");
    }
}

#[test]
fn old_notifications_expire_and_unknown_receivers_get_a_grace_period() {
    let records = [record("a", 1, &["known", "unknown"])].into_iter().collect();
    let prune = |age: TimeDelta| {
        let mut pending = pending(&records);
        let dropped = outbox::prune(&mut pending, |delivery| delivery.receiver == "known", clock::now() + age);
        (pending.len(), dropped.into_iter().map(|(_, reason)| reason).collect::<Vec<_>>())
    };
    assert_eq!(prune(TimeDelta::ZERO), (1, vec![]));
    assert_eq!(prune(outbox::MAX_AGE / 2), (1, vec![None]));
    assert_eq!(prune(outbox::MAX_AGE + TimeDelta::from_millis(1)), (0, vec![Some(DropReason::Expired), None]));
}

#[test]
fn tenants_take_turns_and_have_a_rate_limit() {
    let records = ["a1", "a2", "b1"].map(|uid| record(uid, 1, &["r"])).into_iter().collect();
    let (queue, mut schedule, now) = (pending(&records), Schedule::default(), Instant::now());
    let sent = std::iter::from_fn(|| schedule.take_next(&queue, now)).take(1000);
    let tenants: String = sent.map(|delivery| delivery.record.tenant.as_str()).collect();
    assert_eq!(tenants, "ab".repeat(schedule::TENANT_BURST as usize));
    assert!(schedule.take_next(&queue, now + Duration::from_secs(2)).is_some());
}

#[tokio::test]
async fn retry_after_is_honored_and_errors_hide_the_address() {
    let busy = post(async || (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "90")], "cannot POST /hunter2"));
    let (url, file) = (serve(Router::new().route("/hunter2", busy)).await, tempfile::NamedTempFile::new().unwrap());
    let sender = Sender::new(slack(&format!("addressFile: '{}'", file.path().display())), Secrets::none());
    let (mut schedule, now) = (Schedule::default(), Instant::now());
    for base in ["", "http://127.0.0.1:1", &url] {
        std::fs::write(file.path(), format!("{base}/hunter2\n")).unwrap();
        let error = sender.send(wire::Message { id: String::new(), body: String::new() }).await.unwrap_err();
        assert!(!error.to_string().contains("hunter2"), "{error}");
        assert!(schedule.retry_later("a1", &error, now));
    }
    let records = ["a1", "a2"].map(|uid| record(uid, 1, &["r"])).into_iter().collect();
    let mut next_after = |seconds| schedule.take_next(&pending(&records), now + Duration::from_secs(seconds));
    assert!(next_after(89).is_none());
    assert_eq!(next_after(90).unwrap().record.uid, "a2", "a failing notification blocks only its own rollout");
    assert_eq!(
        sender::parse_retry_after("Thu, 01 Jan 1970 00:00:09 GMT", Timestamp::from_secs(2)),
        Some(Duration::from_secs(7))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_71_rejected_notification_and_hanging_receiver_block_nothing() {
    let (replica, received) = (TestReplica::open().await, Arc::new(Mutex::new(String::new())));
    let log = Arc::clone(&received);
    let respond = move |axum::Json(body): axum::Json<Value>| async move {
        let mut log = log.lock();
        log.push_str(body["data"]["message"].as_str().unwrap());
        match log.as_str() {
            "1" => StatusCode::SERVICE_UNAVAILABLE,
            seen if seen.ends_with('2') => StatusCode::BAD_REQUEST,
            _ => StatusCode::NO_CONTENT,
        }
    };
    let url = serve(Router::new().route("/ok", post(respond)).route("/hang", post(std::future::pending::<()>))).await;
    let key_file = replica.write_file("key", KEY);
    let configure = |first_path: &str| {
        let receivers = [("first", first_path), ("second", "ok"), ("new", "ok")].map(|(name, path)| {
            json!({"name": name, "address": format!("{url}/{path}"), "signingKeyFile": key_file, "timeoutSeconds": 60})
        });
        let notifications = parse(&json!({"receivers": receivers}).to_string()).unwrap();
        replica.set_settings(Settings { notifications, ..Settings::default() });
    };
    configure("hang");
    tokio::spawn(replica.dispatcher(Secrets::none(), replica.fence).run(replica.stop.clone()));
    for (key, record) in
        [record("a", 1, &["first", "second"]), record("a", 2, &["second"]), record("a", 3, &["second"])]
    {
        replica.put(key, &record).await;
    }
    wait_until("the second receiver", || replica.caches.mirror.read().outbox.len() == 1).await;
    assert_eq!(*received.lock(), "112223");
    assert!(
        replica
            .metrics
            .encode()
            .unwrap()
            .contains(r#"notifications_dropped_total{receiver="second",reason="rejected"} 1"#)
    );
    configure("ok");
    wait_until("the corrected receiver", || replica.caches.mirror.read().outbox.is_empty()).await;
    assert_eq!(*received.lock(), "1122231");
    replica.close().await;
}
