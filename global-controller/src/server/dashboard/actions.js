// The user's session, and the action buttons of a rollout.

import {
  byId,
  element,
  fetchJson,
  findRevision,
  localText,
  revisionName,
  setData,
  setText,
  targetOf,
  versionOf,
} from "./common.js";
import { showReview } from "./review.js";

export const REVERT_REMINDER = "The spec is not changed, so also revert the change in your file or Git repository.";

function retryText(data) {
  const { strategy, analysisTemplates = [] } = data;
  const isOutdated = [strategy, ...analysisTemplates].some((pinned) => pinned?.outdated);
  return isOutdated
    ? "Continues with the current strategy and analysis templates, and retries what has failed."
    : `Retries the failed update to revision ${nameOf(data)}, even if that is quarantined.`;
}

// Returns whether the controller lists an action for a rollout, a run or a revision.
export const offers = (subject, action) => subject?.availableActions?.includes(action) ?? false;

const nameOf = (data, revision = data.revision) => revisionName(findRevision(data, revision));
// Returns the revision that can be expedited before its run has started, if any.
const expeditable = ({ revisions, runs }) =>
  revisions.find((one) => offers(one, "Expedite") && !runs.some(({ revision }) => revision === one.revision));
const expediteText = (name) =>
  `Takes revision ${name} past the queue, pauses and soaks, and skips analysis Jobs. Health checks and approvals still apply, and a failed metric still rolls back.`;

// `button` is the value sent to the API, `verb` is the RBAC verb required, and `when` selects the states that offer the action.
// `text` is the description in the dialog, unless the server sends one. `label` and `text` can be functions of the rollout.
// `whenInRun` selects the runs in progress that offer the action. `subject` returns the fields of the request that name the revision, if it is not that of a run.
const ACTIONS = [
  {
    button: "Approve",
    verb: "approve",
    label: "Approve",
    whenInRun: (run) => offers(run, "Approve"),
  },
  {
    button: "Review",
    label: "Review",
    text: (data) => `Revision ${nameOf(data)} waits for an approval that you may not give.`,
    whenInRun: (run) => offers(run, "Approve") && !can("approve"),
  },
  {
    button: "Pause",
    verb: "deploy",
    label: "Pause",
    text: "Pauses the rollout. No more clusters are updated, and the step timer stops until the rollout is resumed.",
    when: (data) => data.isPausable,
  },
  {
    button: "Continue",
    verb: "deploy",
    label: (data) => (offers(data, "Resume") ? "End pause" : "Resume"),
    text: "Ends the pause. Any hold stays in effect.",
    when: (data) => data.paused,
  },
  {
    button: "Abort",
    verb: "abort",
    label: "Abort and roll back",
    needsReason: true,
    text: (data) =>
      `Aborts the run of revision ${nameOf(data)}. Every cluster that runs it is rolled back to its previous state. ${REVERT_REMINDER}`,
    whenInRun: (run) => offers(run, "Abort"),
  },
  {
    button: "Rollback",
    verb: "abort",
    label: (data) => `Roll back from ${versionOf(findRevision(data, data.rollback.revision))}`,
    needsReason: true,
    text: rollbackText,
    subject: ({ rollback }) => ({ revision: rollback.revision, uninstall: !rollback.previousRevision }),
    when: (data) => Boolean(data.rollback) && offers(findRevision(data, data.rollback.revision), "Rollback"),
  },
  {
    button: "Expedite",
    verb: "expedite",
    label: "Expedite",
    needsReason: true,
    text: (data) => expediteText(nameOf(data)),
    whenInRun: (run) => offers(run, "Expedite"),
  },
  {
    button: "Expedite",
    verb: "expedite",
    label: (data) => `Expedite ${versionOf(expeditable(data))}`,
    needsReason: true,
    text: (data) => expediteText(revisionName(expeditable(data))),
    subject: (data) => ({ revision: expeditable(data).revision }),
    when: (data) => Boolean(expeditable(data)),
  },
  {
    button: "Retry",
    verb: "retry",
    label: "Retry",
    needsReason: true,
    text: retryText,
    whenInRun: (run) => offers(run, "Retry"),
    when: (data, shownRun) => shownRun === data.run && offers(data, "Retry"),
  },
  {
    button: "Resume",
    verb: "resume",
    label: "Resume",
    needsReason: true,
    text: "Releases the hold.",
    whenInRun: (run) => !run.rollout.paused && offers(run, "Resume") && !offers(run.rollout, "Resume"),
    when: (data) => !data.paused && offers(data, "Resume"),
  },
];
const UNDO = {
  button: "Undo",
  verb: "deploy",
  label: "Restore revision",
  text: "Restores this revision in the spec and starts a new run that rolls it out step by step:",
};

// Returns the rollout with the fields of one of its runs in progress.
const inRun = (data, run) => ({ ...data, stage: "", availableActions: [], ...run, rollout: data });

function rollbackText(data) {
  const {
    revision: latest,
    workload,
    rollback: { revision, previousRevision },
  } = data;
  const sentences = [
    `Rolls back revision ${nameOf(data, revision)} without steps or pauses, and quarantines it.`,
    latest !== revision && `This is the accepted revision, not that of the latest run, ${nameOf(data, latest)}.`,
    previousRevision
      ? `Revision ${nameOf(data, previousRevision)} is accepted again.`
      : "Every cluster returns to its state before this rollout.",
    !previousRevision &&
      !workload &&
      "This is the first installation: any objects that it created are deleted from all clusters.",
    REVERT_REMINDER,
  ];
  return sentences.filter(Boolean).join(" ");
}

const resolveText = (text, data) => (typeof text === "function" ? text(data) : text);

let user = null;
// The rollout on the page, the run that it shows, and the user's verbs. `verbs` is null until they are requested.
let current = { data: null, run: null, effects: null, verbs: null };

export async function loadSession() {
  // The connection banner already reports a failure.
  const response = await fetch("api/v1/me").catch(() => null);
  user = response?.ok ? (await response.json()).user : null;
  current = { ...current, verbs: null };
  byId("session").hidden = !user;
  setText(byId("user"), user ?? "");
  // There is no login cookie when the dashboard is opened through the kubectl plugin.
  byId("log-out").hidden = !document.cookie.includes("rollout-logged-in");
}

// Returns true if the login succeeded.
export async function logIn(event) {
  event.preventDefault();
  const token = byId("token").value;
  byId("token").value = "";
  const response = await fetch("api/v1/login", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ token }),
  });
  setText(byId("login-note"), response.ok ? "" : await response.text());
  if (response.ok) await loadSession();
  return response.ok;
}

async function logOut() {
  await fetch("api/v1/login", { method: "DELETE" });
  location.reload();
}

export const can = (verb) => current.verbs?.includes(verb);

export const isLoggedIn = () => Boolean(user);

const appliesToRun = (action, data, run) => Boolean(run) && action.whenInRun?.(inRun(data, run));

// Returns the buttons that the user may press now: those of the rollout, and of the run on the page. They have no
// listeners, because `patch` would drop them.
export function actionButtons(data, { run: shownRun, effects }) {
  const run = data.runs.find((one) => one.run === shownRun);
  if (current.data?.uid !== data.uid) current = { ...current, verbs: null };
  Object.assign(current, { data, run, effects });
  if (user && !current.verbs) loadPermissions(current);
  const isOffered = (action) =>
    (appliesToRun(action, data, run) || action.when?.(data, shownRun)) && (!action.verb || can(action.verb));
  return ACTIONS.filter(isOffered).map((action) => {
    const node = element("button", "", resolveText(action.label, data));
    setData(node, { action: action.button, index: ACTIONS.indexOf(action) });
    return node;
  });
}

async function loadPermissions(target) {
  target.verbs = [];
  target.verbs = await fetchJson(`rollouts/${encodeURIComponent(target.data.name)}/permissions`).catch(() => []);
}

export const confirmUndo = (run) =>
  confirmAction({ ...UNDO, revision: run.revision, text: `${UNDO.text} ${revisionName(run)}.` });

// The action is bound to the run, stage, step and revision shown now, even if the rollout advances meanwhile.
function confirmAction(action) {
  const target = appliesToRun(action, current.data, current.run) ? current.run : undefined;
  const data = target ? inRun(current.data, target) : current.data;
  const { name, run = 0, stage = "", step = 0 } = data;
  const request = {
    rollout: name,
    button: action.button,
    run,
    stage,
    step,
    ...(action.subject?.(data) ?? { revision: target?.revision }),
  };
  const label = resolveText(action.label, data);
  // The server describes an action whose effect depends on the run's state.
  const effect = current.effects[action.button];
  openDialog({
    title: `${label}: ${name}${target ? ` ${versionOf(target)}` : ""}`,
    text: effect ? localText(effect) : resolveText(action.text, data),
    label,
    review: ["Approve", "Review"].includes(action.button) && data,
    reason: action.needsReason ? "required" : action.verb === "approve" && "optional",
    submit: action.verb && ((reason) => postAction({ ...request, reason }, action.revision)),
  });
}

// `reason` is "required", "optional" or false. `submit` returns an error message, or "" to close the dialog.
export function openDialog({ title, text, label, review = null, reason, submit }) {
  const dialog = byId("action-dialog");
  const confirm = byId("action-confirm");
  const input = byId("action-reason");
  setText(byId("action-title"), title);
  setText(byId("action-text"), text);
  setText(byId("action-note"), "");
  setText(confirm, label);
  showReview(review);
  confirm.hidden = !submit;
  input.value = "";
  input.required = reason === "required";
  byId("action-reason-label").hidden = !reason;
  confirm.onclick = async (event) => {
    event.preventDefault();
    if (!input.reportValidity()) return;
    confirm.disabled = true;
    const error = await submit(input.value);
    confirm.disabled = false;
    setText(byId("action-note"), error);
    if (!error) dialog.close();
  };
  dialog.showModal();
  if (review) byId("action-cancel").focus({ preventScroll: true });
}

// Returns an error message, or "". An undo sends the payload of `revision`.
export async function postAction(request, revision) {
  try {
    if (revision)
      request.payload = await fetchJson(`rollouts/${encodeURIComponent(request.rollout)}/payloads/${revision}`);
    const headers = { "content-type": "application/json", "x-rollout-page": "1" };
    const response = await fetch("api/v1/actions", { method: "POST", headers, body: JSON.stringify(request) });
    return response.ok ? "" : (await response.text()) || `HTTP ${response.status}`;
  } catch (error) {
    return `Request failed: ${error.message}`;
  }
}

byId("rollout").addEventListener("click", (event) => {
  const { index } = targetOf(event).dataset;
  if (index) confirmAction(ACTIONS[index]);
});
byId("log-out").addEventListener("click", logOut);
byId("action-cancel").addEventListener("click", () => byId("action-dialog").close());
