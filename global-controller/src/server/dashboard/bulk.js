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

// The requests in flight. With more, the timeout of a request would run while it waits in the browser's queue.
const CONCURRENCY = 4;
// How long to wait for all outcomes, and the delay between reads.
const OUTCOME_TIMEOUT_MILLIS = 10_000;
const POLL_MILLIS = 500;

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

async function mapInTurns(items, task) {
  const results = [];
  const queue = items.entries();
  const work = async () => {
    for (const [index, item] of queue) results[index] = await task(item);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  return results;
}

const fetchPage = (name) => fetchJson(`rollouts/${encodeURIComponent(name)}?limit=1`);
const delay = (millis) => new Promise((resolve) => setTimeout(resolve, millis));

// Returns the effect on one rollout, with its request unless the rollout is skipped.
async function plan(name, button) {
  try {
    const { text, verb, request } = (await fetchPage(name)).bulkActions[button];
    // If the permissions are unknown, the hub decides.
    const verbs = request ? await fetchVerbs(name).catch(() => [verb]) : [verb];
    return verbs.includes(verb) ? { name, text, request } : { name, text: "skipped, you lack the permission" };
  } catch (error) {
    return { name, text: `skipped, ${error.message}` };
  }
}

// Updates a pending result from the rollout's page. It stays pending if the page cannot be read.
async function readOutcome(result) {
  const { request, actionUid } = result;
  const { outcomes } = await fetchPage(request.rollout).catch(() => ({}));
  const action = outcomes?.actions.find(({ uid }) => uid === actionUid);
  if (action?.outcome === "Rejected") Object.assign(result, { outcome: "Failed", message: action.message });
  else if (actionUid ? action : outcomes?.generation > request.preconditions.generation) result.outcome = "Applied";
}

// All results share one deadline.
async function awaitOutcomes(results) {
  let isLate = false;
  const timeout = delay(OUTCOME_TIMEOUT_MILLIS).then(() => (isLate = true));
  const listPending = () => results.filter(({ outcome }) => outcome === "Pending");
  while (!isLate && listPending().length > 0) {
    await delay(POLL_MILLIS);
    await Promise.race([timeout, mapInTurns(listPending(), (result) => isLate || readOutcome(result))]);
  }
}

/**
 * Sends every request before it waits for any outcome, so that all reach the hub even without a controller.
 * @param {{request: {rollout: string}, outcome: string, message?: string}[]} results Only the failed ones are sent again.
 * @param {string} reason
 * @returns {Promise<Outcome>}
 */
async function sendAll(results, reason) {
  const having = (...outcomes) => results.filter(({ outcome }) => outcomes.includes(outcome));
  const send = async (result) => Object.assign(result, await postAction({ ...result.request, noWait: true }, reason));
  await mapInTurns(having("Unsent", "Failed"), send);
  await awaitOutcomes(results);
  for (const { request } of having("Applied", "Pending")) selected.delete(request.rollout);
  const errors = having("Failed").map(({ request, message }) => `${request.rollout}: ${message}`);
  const names = having("Pending")
    .map(({ request }) => request.rollout)
    .join(", ");
  if (errors.length === 0)
    return { outcome: names ? "Pending" : "Applied", message: `${names}. Any others were applied.` };
  const lines = [
    `${errors.length} failed:`,
    ...errors,
    names && `Not applied yet: ${names}`,
    "Any others were applied.",
  ];
  return { outcome: "Failed", message: lines.filter(Boolean).join("\n") };
}

async function confirmAll(button, label) {
  const plans = await mapInTurns([...selected].sort(), (name) => plan(name, button));
  // The user may have opened another dialog while the rollouts were loading.
  if (byId("action-dialog").open || byId("selection").hidden) return;
  const results = plans.filter(({ request }) => request).map(({ request }) => ({ request, outcome: "Unsent" }));
  openDialog({
    title: `${label}: ${results.length} of ${plans.length} selected`,
    text: `${plans.map(({ name, text }) => `${name}: ${text}`).join("\n")}\n\n${ACTIONS[button].note}`,
    label,
    reason: ACTIONS[button].reason,
    submit: results.length > 0 ? (reason) => sendAll(results, reason) : null,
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
