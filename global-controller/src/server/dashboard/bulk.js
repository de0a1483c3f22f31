// Pausing and rolling back the rollouts that are selected in the list.

import { isLoggedIn, offers, openDialog, postAction, REVERT_REMINDER } from "./actions.js";
import { byId, element, fetchJson, findRevision, revisionName, setText, withAttributes } from "./common.js";

// Returns the request for one rollout and its effect, or else why the rollout is skipped.
const PLANNERS = {
  Pause: ({ paused }) => (paused ? { text: "skipped, already paused" } : { text: "pause", request: {} }),
  Rollback: planRollback,
};
const NOTES = {
  Pause: "No cluster is updated until the rollout is resumed.",
  Rollback: `These revisions are quarantined. ${REVERT_REMINDER}`,
};

const selected = new Set();
let listed = [];
let scope = null;

// Only the latest revision is rejected, so repeating a rollback never takes the one before it too.
function planRollback(rollout) {
  const { revision, rollback, workload, runs } = rollout;
  const earlier = runs.filter((run) => run.revision !== revision).map(revisionName);
  if (earlier.length > 0) return { text: `skipped, its pipeline also has ${earlier.join(", ")}; use its own page` };
  const latest = findRevision(rollout, revision);
  if (!offers(latest, "Rollback")) return { text: "skipped, nothing to roll back" };
  const isFirst = rollback?.revision === revision && !rollback.previousRevision;
  if (isFirst && !workload) return { text: "skipped, a rollback may uninstall it; use its own page" };
  return { text: `roll back from ${revisionName(latest)}`, request: { revision, uninstall: isFirst } };
}

// Returns the checkbox of a row, or of all rows.
export function checkbox(name) {
  return isLoggedIn()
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
  setText(
    byId("selection-count"),
    `${selected.size} selected${shown < selected.size ? `, ${selected.size - shown} not in this list` : ""}`,
  );
}

// Each request is bound to the run and the revision that the dialog lists.
async function plan(name, button) {
  try {
    const { rollout } = await fetchJson(`rollouts/${encodeURIComponent(name)}?limit=1`);
    const { text, request } = PLANNERS[button](rollout);
    return {
      name,
      text,
      request: request && { ...request, rollout: name, button, run: rollout.run, step: rollout.step },
    };
  } catch (error) {
    return { name, text: `skipped, ${error.message}` };
  }
}

async function confirmAll(button, label) {
  const plans = await Promise.all([...selected].sort().map((name) => plan(name, button)));
  const pending = new Set(plans.map(({ request }) => request).filter(Boolean));
  // Confirming again repeats only the requests that failed.
  const submit = async (reason) => {
    const errors = await Promise.all(
      [...pending].map(async (request) => {
        const error = await postAction({ ...request, reason });
        if (error) return `${request.rollout}: ${error}`;
        pending.delete(request);
        selected.delete(request.rollout);
      }),
    );
    return pending.size > 0
      ? `${pending.size} failed, and any others were applied:\n${errors.filter(Boolean).join("\n")}`
      : "";
  };
  const text = `${plans.map(({ name, text: effect }) => `${name}: ${effect}`).join("\n")}\n\n${NOTES[button]}`;
  openDialog({
    title: `${label}: ${pending.size} of ${plans.length} selected`,
    text,
    label,
    reason: button === "Rollback" && "required",
    submit: pending.size > 0 && submit,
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
