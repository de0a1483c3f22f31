//! The request formats: [Standard Webhooks](https://www.standardwebhooks.com) and Slack's Block Kit.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use rollout_core::{NotificationEvent, RolloutNotification};
use serde_json::{Value, json};

use super::outbox::Delivery;
use crate::config::{NotificationFormat, NotificationReceiver};

/// The minimum size of a signing key in the specification.
const MIN_KEY_BYTES: usize = 24;
/// Slack rejects a message with a longer section.
const MAX_SECTION_CHARS: usize = 3000;

/// A rendered notification.
pub(super) struct Message {
    pub id: String,
    pub body: String,
}

/// Renders a notification in the receiver's format. Every leader computes the same ID.
pub(super) fn render(delivery: &Delivery<'_>, receiver: &NotificationReceiver) -> Message {
    let Delivery { key, record, index, notification, .. } = delivery;
    let RolloutNotification { event, reason, message, namespaces, run, stage } = notification;
    // Decision numbers are reused after a store loss, so the time is part of the ID.
    let id = format!("msg_{}", crds::short_sha256(&format!("{key}/{index}/{}", record.at.as_millis())));
    // The rollout's page has the waiting reason and the buttons.
    let needs_action = matches!(event, NotificationEvent::ApprovalNeeded | NotificationEvent::OnHold);
    let url = match &run {
        Some(run) if !needs_action => format!("{}#run={}/{}", receiver.dashboard_url, record.uid, run.number),
        _ => format!("{}#rollout={}", receiver.dashboard_url, record.rollout),
    };
    let (kind, predicate, emoji) = describe_event(*event, run.as_ref().is_some_and(|run| run.is_unmeasured));
    // The summary is formatted text in a chat, and tenants choose the version.
    let is_unsafe = |character: char| !character.is_ascii_alphanumeric() && !".-_+,".contains(character);
    let summary = match run.as_ref().filter(|run| !run.version.is_empty()) {
        Some(run) => {
            format!("Version {} of rollout {} {predicate}", run.version.replace(is_unsafe, "-"), record.rollout)
        }
        None => format!("Rollout {} {predicate}", record.rollout),
    };
    let body = match receiver.format {
        NotificationFormat::Slack => render_slack(&format!(":{emoji}: {summary}"), &url, notification),
        NotificationFormat::Webhook(_) => json!({
            "type": kind,
            "timestamp": jiff::Timestamp::from_millisecond(record.at.as_millis()).unwrap_or_default().to_string(),
            "data": {
                "id": id, "event": event, "rollout": record.rollout, "uid": record.uid, "namespaces": namespaces,
                "run": run, "stage": stage, "reason": reason, "summary": summary, "message": message, "url": url,
            },
        }),
    };
    Message { id, body: body.to_string() }
}

/// Returns the webhook's `type`, the end of the summary, and the name of an emoji.
fn describe_event(event: NotificationEvent, is_unmeasured: bool) -> (&'static str, &'static str, &'static str) {
    match event {
        NotificationEvent::Started => ("rollout.started", "started", "arrow_forward"),
        NotificationEvent::ApprovalNeeded => ("rollout.approval_needed", "is waiting for approval", "raised_hand"),
        NotificationEvent::StageCompleted => ("rollout.stage_completed", "completed a stage", "heavy_check_mark"),
        NotificationEvent::Succeeded if is_unmeasured => {
            ("rollout.succeeded", "succeeded (not measured)", "grey_question")
        }
        NotificationEvent::Succeeded => ("rollout.succeeded", "succeeded", "white_check_mark"),
        NotificationEvent::OnHold => ("rollout.on_hold", "is on hold", "warning"),
        NotificationEvent::RolledBack => ("rollout.rolled_back", "was rolled back", "rewind"),
        NotificationEvent::Failed => ("rollout.failed", "failed", "rotating_light"),
    }
}

/// Text from tenants and members is both escaped and `plain_text`, because `mrkdwn` also turns bare URLs into links.
fn render_slack(summary: &str, url: &str, notification: &RolloutNotification) -> Value {
    let plain = |text: &str| {
        let text: String = escape(text).chars().take(MAX_SECTION_CHARS).collect();
        json!({"type": "plain_text", "text": text, "emoji": false})
    };
    let headline = format!("*{}* <{}|Open in the dashboard>", escape(summary), escape(url));
    let mut blocks = vec![
        json!({"type": "section", "text": {"type": "mrkdwn", "text": headline, "verbatim": true}}),
        json!({"type": "section", "text": plain(&notification.message)}),
    ];
    blocks.extend(notification.run.iter().map(|run| json!({"type": "context", "elements": [plain(&run.payload)]})));
    json!({"text": escape(summary), "blocks": blocks, "unfurl_links": false})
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
