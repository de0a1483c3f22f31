//! The request formats: [Standard Webhooks](https://www.standardwebhooks.com) and Slack's Block Kit.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::RevisionInfo;
use reqwest::Url;
use ring::hmac;
use rollout_core::{NotificationEvent, NotifiedRun, OwnerLabels, Severity, Timestamp};
use serde::Serialize;
use serde_json::{Value, json};

use super::outbox::Delivery;
use crate::config::{NotificationFormat, NotificationReceiver};
use crate::status::test_message::TestMessage;

/// The minimum size of a signing key in the specification.
const MIN_KEY_BYTES: usize = 24;
/// Slack rejects a message with a longer section.
const MAX_SECTION_CHARS: usize = 3000;
/// The length of an abbreviated commit hash, as in Git.
const SHORT_COMMIT_CHARS: usize = 7;

/// A rendered notification.
pub(super) struct Message {
    pub id: String,
    pub body: String,
}

/// The `data` of a webhook. A Slack message shows the same.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Data<'a> {
    id: String,
    event: Value,
    rollout: &'a str,
    uid: &'a str,
    namespaces: BTreeSet<String>,
    labels: OwnerLabels,
    run: Option<&'a NotifiedRun>,
    stage: Option<&'a str>,
    severity: Severity,
    reason: &'a str,
    summary: String,
    message: &'a str,
    url: String,
    commit: Option<&'a str>,
    commit_url: Option<String>,
}

/// How an event is presented.
struct Style {
    /// The webhook's `type`.
    kind: &'static str,
    /// The end of the summary.
    predicate: &'static str,
    emoji: &'static str,
}

/// Renders a notification in the receiver's format. Every leader computes the same ID.
pub(super) fn render(delivery: &Delivery<'_>, receiver: &NotificationReceiver) -> Message {
    let Delivery { key, record, index, notification, .. } = delivery;
    let run = notification.run.as_ref();
    // The rollout's page has the waiting reason and the buttons.
    let needs_action = matches!(notification.event, NotificationEvent::ApprovalNeeded | NotificationEvent::OnHold);
    let url = match run {
        Some(run) if !needs_action => format!("{}#run={}/{}", receiver.dashboard_url, record.uid, run.number),
        _ => format!("{}#rollout={}", receiver.dashboard_url, record.rollout),
    };
    let style = choose_style(notification.event, notification.severity, run.is_some_and(|run| run.is_unmeasured));
    let summary = match run.filter(|run| !run.version.is_empty()) {
        Some(run) => format!("Version {} of rollout {} {}", to_word(&run.version), record.rollout, style.predicate),
        None => format!("Rollout {} {}", record.rollout, style.predicate),
    };
    let origin = notification.origin.as_ref();
    let data = Data {
        // Decision numbers are reused after a store loss, so the time is part of the ID.
        id: format!("msg_{}", crds::short_sha256(&format!("{key}/{index}/{}", record.at.as_millis()))),
        event: json!(notification.event),
        rollout: &record.rollout,
        uid: &record.uid,
        namespaces: notification.namespaces.clone(),
        labels: record.labels.clone(),
        run,
        stage: notification.stage.as_deref(),
        severity: notification.severity,
        reason: &notification.reason,
        summary,
        message: &notification.message,
        url,
        commit: origin.map(|origin| origin.commit.as_str()).filter(|commit| !commit.is_empty()),
        commit_url: origin.and_then(link_commit).map(String::from),
    };
    encode(data, &style, record.at, receiver)
}

/// Renders a test in the receiver's format.
pub(super) fn render_test(test: &TestMessage, receiver: &NotificationReceiver) -> Message {
    let data = Data {
        id: format!("msg_{}", crds::short_sha256(&format!("test/{}/{}", test.uid, test.at.as_millis()))),
        event: json!("Test"),
        rollout: &test.rollout,
        uid: &test.uid,
        namespaces: test.namespaces.clone(),
        labels: test.labels.clone(),
        reason: "Test",
        summary: test.summary(),
        message: &test.text,
        url: receiver.dashboard_url.clone(),
        ..Data::default()
    };
    encode(data, &Style { kind: "rollout.test", predicate: "", emoji: "bell" }, test.at, receiver)
}

fn encode(data: Data<'_>, style: &Style, at: Timestamp, receiver: &NotificationReceiver) -> Message {
    let body = match receiver.format {
        NotificationFormat::Slack => render_slack(&data, style.emoji),
        NotificationFormat::Webhook(_) => json!({
            "type": style.kind,
            "timestamp": jiff::Timestamp::from_millisecond(at.as_millis()).unwrap_or_default().to_string(),
            "data": data,
        }),
    };
    Message { id: data.id, body: body.to_string() }
}

fn choose_style(event: NotificationEvent, severity: Severity, is_unmeasured: bool) -> Style {
    let (kind, predicate, emoji) = match event {
        NotificationEvent::Started => ("rollout.started", "started", "arrow_forward"),
        NotificationEvent::ApprovalNeeded => ("rollout.approval_needed", "is waiting for approval", "raised_hand"),
        NotificationEvent::StageCompleted => ("rollout.stage_completed", "completed a stage", "heavy_check_mark"),
        NotificationEvent::Succeeded if is_unmeasured => {
            ("rollout.succeeded", "succeeded (not measured)", "grey_question")
        }
        NotificationEvent::Succeeded => ("rollout.succeeded", "succeeded", "white_check_mark"),
        NotificationEvent::OnHold if severity == Severity::Critical => {
            ("rollout.on_hold", "is on hold, and users may be affected", "rotating_light")
        }
        NotificationEvent::OnHold => ("rollout.on_hold", "is on hold", "warning"),
        NotificationEvent::HoldEnded => ("rollout.hold_ended", "has left a hold", "information_source"),
        NotificationEvent::RolledBack => ("rollout.rolled_back", "was rolled back", "rewind"),
        NotificationEvent::Failed => ("rollout.failed", "failed", "rotating_light"),
    };
    Style { kind, predicate, emoji }
}

/// Returns the link to a revision's commit. A repository on GitHub or GitLab gets the path of the commit, and any other
/// source is linked as it is. A link with credentials is dropped.
fn link_commit(RevisionInfo { commit, source, .. }: &RevisionInfo) -> Option<Url> {
    let mut url = Url::parse(source).ok()?;
    if !matches!(url.scheme(), "http" | "https") || !url.username().is_empty() || url.password().is_some() {
        return None;
    }
    let repository = url.path().trim_matches('/').trim_end_matches(".git").to_owned();
    let is_repository =
        matches!(url.host_str(), Some("github.com" | "gitlab.com")) && repository.split('/').count() == 2;
    if is_repository && is_hash(commit) {
        url.set_path(&format!("{repository}/commit/{commit}"));
    }
    Some(url)
}

fn is_hash(commit: &str) -> bool {
    commit.len() >= SHORT_COMMIT_CHARS && commit.chars().all(|digit| digit.is_ascii_hexdigit())
}

/// Makes a tenant's text safe for a place where a chat formats it.
fn to_word(text: &str) -> String {
    text.replace(|character: char| !character.is_ascii_alphanumeric() && !".-_+,".contains(character), "-")
}

/// Text from tenants and members is both escaped and `plain_text`, because `mrkdwn` also turns bare URLs into links.
fn render_slack(data: &Data<'_>, emoji: &str) -> Value {
    let plain = |text: &str| {
        let text: String = escape(text).chars().take(MAX_SECTION_CHARS).collect();
        json!({"type": "plain_text", "text": text, "emoji": false})
    };
    let formatted = |text: String| json!({"type": "mrkdwn", "text": text, "verbatim": true});
    let summary = escape(&format!(":{emoji}: {}", data.summary));
    let headline = format!("*{summary}* <{}|Open in the dashboard>", escape(&data.url));
    let mut blocks = vec![
        json!({"type": "section", "text": formatted(headline)}),
        json!({"type": "section", "text": plain(data.message)}),
    ];
    let mut context: Vec<Value> = data.run.iter().map(|run| plain(&run.payload)).collect();
    context.extend(describe_owner(data).as_deref().map(plain));
    context.extend(describe_commit(data).map(formatted));
    if !context.is_empty() {
        blocks.push(json!({"type": "context", "elements": context}));
    }
    json!({"text": summary, "blocks": blocks, "unfurl_links": false})
}

/// Returns a line such as "stage prod, namespace shop, team=checkout".
fn describe_owner(data: &Data<'_>) -> Option<String> {
    let mut parts: Vec<String> = data.stage.iter().map(|stage| format!("stage {stage}")).collect();
    parts.extend(data.namespaces.iter().map(|name| format!("namespace {name}")));
    parts.extend(data.labels.entries().map(|(key, value)| format!("{key}={value}")));
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Returns the commit as `mrkdwn`. A tenant chooses the link, so its text names the host that it leads to.
fn describe_commit(data: &Data<'_>) -> Option<String> {
    let name = data.commit.map(|commit| {
        if is_hash(commit) {
            format!("commit {commit:.SHORT_COMMIT_CHARS$}")
        } else {
            format!("commit {}", to_word(commit))
        }
    });
    let Some(url) = data.commit_url.as_ref().and_then(|url| Url::parse(url).ok()) else { return name };
    let target = escape(url.as_str()).replace('|', "%7C");
    let host = to_word(url.host_str().unwrap_or_default());
    Some(format!("<{target}|{} on {host}>", name.as_deref().unwrap_or("source")))
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Returns the headers that authenticate a message sent at `timestamp`, in Unix seconds. `keys` are separated by
/// whitespace, and each adds a signature.
pub(super) fn sign(
    Message { id, body }: &Message,
    keys: &str,
    timestamp: i64,
) -> Result<Vec<(&'static str, String)>, String> {
    let content = format!("{id}.{timestamp}.{body}");
    let sign_with = |text: &str| {
        let key = STANDARD.decode(text.strip_prefix("whsec_")?).ok().filter(|key| key.len() >= MIN_KEY_BYTES)?;
        Some(format!(
            "v1,{}",
            STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), content.as_bytes()))
        ))
    };
    let signatures: Option<Vec<String>> = keys.split_whitespace().map(sign_with).collect();
    let signatures = signatures
        .filter(|all| !all.is_empty())
        .ok_or_else(|| format!("a signing key must be whsec_ followed by at least {MIN_KEY_BYTES} bytes in base64"))?;
    Ok(vec![
        ("webhook-id", id.clone()),
        ("webhook-timestamp", timestamp.to_string()),
        ("webhook-signature", signatures.join(" ")),
    ])
}
