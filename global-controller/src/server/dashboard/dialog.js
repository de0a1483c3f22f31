// The dialog in which a user confirms an action, and the request that it sends.

import { byId, fetchJson, setText } from "./common.js";
import { showReview } from "./review.js";

// The server waits ten seconds for an outcome, after a few requests to the hub.
const TIMEOUT_MILLIS = 60_000;

const dialog = byId("action-dialog");
const confirm = byId("action-confirm");
const cancel = byId("action-cancel");
const input = byId("action-reason");

// The options of the open dialog.
let shown = null;
// While a request is in flight, it can no longer be canceled, and the dialog stays open for its outcome.
let isSending = false;

/**
 * @param {object} options
 * @param {string} options.title
 * @param {string} options.text
 * @param {string} options.label
 * @param {object} [options.review] The run whose evidence and changes to show.
 * @param {"required" | "optional"} [options.reason]
 * @param {(reason: string) => Promise<Outcome>} [options.submit]
 */
export async function openDialog(options) {
  if (isSending) return;
  const { title, text, label, review, reason, submit } = options;
  shown = options;
  setText(byId("action-title"), title);
  setText(byId("action-text"), text);
  setText(byId("action-note"), "");
  setText(confirm, label);
  setText(cancel, "Cancel");
  confirm.hidden = !submit;
  confirm.disabled = Boolean(review);
  input.value = "";
  input.required = reason === "required";
  byId("action-reason-label").hidden = !reason;
  const loaded = showReview(review);
  dialog.showModal();
  if (!review) return;
  cancel.focus({ preventScroll: true });
  await loaded;
  if (shown === options) confirm.disabled = false;
}

async function send(event) {
  event.preventDefault();
  input.value = input.value.trim();
  if (!input.reportValidity()) return;
  setSending(true);
  setText(byId("action-note"), "Waiting for the controller…");
  const { outcome, message } = await shown.submit(input.value).finally(() => setSending(false));
  if (outcome === "Applied") return dialog.close();
  setText(byId("action-note"), outcome === "Pending" ? `Not applied yet: ${message}` : message);
  if (outcome !== "Pending") return;
  confirm.hidden = true;
  setText(cancel, "Close");
  cancel.focus();
}

function setSending(value) {
  isSending = value;
  confirm.disabled = value;
  cancel.disabled = value;
}

/**
 * Sends a request that the server has built. An undo also sends the payload of its revision.
 * @returns {Promise<Outcome>}
 */
export async function postAction(request, reason) {
  const body = { ...request, reason };
  try {
    if (request.button === "Undo")
      body.payload = await fetchJson(`rollouts/${encodeURIComponent(request.rollout)}/payloads/${request.revision}`);
    const response = await fetch("api/v1/actions", {
      method: "POST",
      headers: { "content-type": "application/json", "x-rollout-page": "1" },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(TIMEOUT_MILLIS),
    });
    if (response.ok) return await response.json();
    return { outcome: "Failed", message: (await response.text()) || `HTTP ${response.status}` };
  } catch (error) {
    return { outcome: "Failed", message: `Request failed: ${error.message}. Check the rollout before you try again.` };
  }
}

confirm.addEventListener("click", send);
cancel.addEventListener("click", () => dialog.close());
// Escape and navigation close a dialog too.
dialog.addEventListener("close", () => isSending && dialog.showModal());
