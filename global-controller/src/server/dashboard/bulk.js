// Pausing and rolling back the rollouts that are selected in the list.

import { canInBulk, fetchVerbs } from "./actions.js";
import { byId, element, fetchJson, setText, withAttributes } from "./common.js";
import { openDialog, postAction } from "./dialog.js";

// By the `value` of a button.
const ACTIONS = {
  Pause: { verb: "deploy", note: "No cluster is updated until the rollout is resumed." },
  Rollback: {
    verb: "abort",
    reason: "required",
    note: "These revisions are quarantined. Their specs are not changed, so also revert the changes in your files or Git repositories.",
  },
};

const selected = new Set();
let listed = [];
let scope = null;

// Returns the checkbox of a row, or of all rows.
export function checkbox(name) {
  return Object.values(ACTIONS).some(({ verb }) => canInBulk(verb))
    ? withAttributes(element("input", "select"), {
        type: "checkbox",
        name,
        "aria-label": `Select ${name ?? "all listed rollouts"}`,
      })
    : "";
}

// Rows move when their state changes, and `patch` does not move a check mark with them. A new scope starts without a selection.
export function drawSelection(names = listed, newScope = scope) {
  if (newScope !== scope) selected.clear();
  [listed, scope] = [names, newScope];
  const shown = listed.filter((name) => selected.has(name)).length;
  /** @type {NodeListOf<HTMLInputElement>} */
  const boxes = document.querySelectorAll(".select");
  for (const box of boxes) box.checked = box.name ? selected.has(box.name) : shown > 0 && shown === listed.length;
  byId("selection").hidden = selected.size === 0;
  for (const button of byId("selection").querySelectorAll("button"))
    button.hidden = !canInBulk(ACTIONS[button.value].verb);
  setText(
    byId("selection-count"),
    `${selected.size} selected${shown < selected.size ? `, ${selected.size - shown} not in this list` : ""}`,
  );
}

// Returns the effect on one rollout, with its request unless the rollout is skipped.
async function plan(name, button) {
  try {
    const { bulkActions } = await fetchJson(`rollouts/${encodeURIComponent(name)}?limit=1`);
    const { text, request } = bulkActions[button];
    const { verb } = ACTIONS[button];
    // If the permissions are unknown, the hub decides.
    const verbs = request ? await fetchVerbs(name).catch(() => [verb]) : [verb];
    return verbs.includes(verb) ? { name, text, request } : { name, text: `skipped, requires the verb ${verb}` };
  } catch (error) {
    return { name, text: `skipped, ${error.message}` };
  }
}

/**
 * Sends the requests, and leaves only those that failed in the set, so that confirming again repeats no other.
 * @param {Set<{rollout: string}>} unsent
 * @param {string[]} pending Collects the rollouts whose request has no outcome yet.
 * @param {string} reason
 * @returns {Promise<Outcome>}
 */
async function sendAll(unsent, pending, reason) {
  const errors = [];
  const send = async (request) => {
    const { outcome, message } = await postAction(request, reason);
    if (outcome === "Failed") return errors.push(`${request.rollout}: ${message}`);
    if (outcome === "Pending") pending.push(request.rollout);
    unsent.delete(request);
    selected.delete(request.rollout);
  };
  await Promise.all([...unsent].map(send));
  const names = pending.toSorted().join(", ");
  if (errors.length === 0)
    return { outcome: names ? "Pending" : "Applied", message: `${names}. Any others were applied.` };
  const lines = [
    `${errors.length} failed:`,
    ...errors.sort(),
    names && `Not applied yet: ${names}`,
    "Any others were applied.",
  ];
  return { outcome: "Failed", message: lines.filter(Boolean).join("\n") };
}

async function confirmAll(button, label) {
  const plans = await Promise.all([...selected].sort().map((name) => plan(name, button)));
  // The user may have opened another dialog while the rollouts were loading.
  if (byId("action-dialog").open || byId("selection").hidden) return;
  const unsent = new Set(plans.map(({ request }) => request).filter(Boolean));
  const pending = [];
  openDialog({
    title: `${label}: ${unsent.size} of ${plans.length} selected`,
    text: `${plans.map(({ name, text }) => `${name}: ${text}`).join("\n")}\n\n${ACTIONS[button].note}`,
    label,
    reason: ACTIONS[button].reason,
    submit: unsent.size > 0 ? (reason) => sendAll(unsent, pending, reason) : null,
  });
}

byId("table").addEventListener("change", (event) => {
  const { name, checked } = /** @type {HTMLInputElement} */ (event.target);
  if (!name && !checked) selected.clear();
  for (const one of name ? [name] : listed) selected[checked ? "add" : "delete"](one);
  drawSelection();
});
byId("selection").addEventListener("click", (event) => {
  const { value, textContent } = /** @type {HTMLButtonElement} */ (event.target);
  if (value) confirmAll(value, textContent);
});
