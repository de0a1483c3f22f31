// The user's session, and the action buttons of a rollout.

import { button, byId, element, findRevision, revisionName, setData, setText, versionOf, withLocalTimes } from "./common.js";
import { showReview } from "./review.js";

const FINISHED = new Set(["Succeeded", "RolledBack", "Failed"]);
const REVERT_REMINDER = "The spec is not changed, so also revert the change in your file or Git repository.";

// The description of the Resume action in the dialog, by waiting reason.
const RESUME_TEXTS = {
  StoreRebuilt: "Resumes the run that was recovered after the controller's store was lost.",
  EarlierRevisionRejected: "Resumes the revisions that may have the same defect as a rejected one. Their rolled-back images are allowed again.",
  RollbackBlocked: "Continues the run. A rollback will leave behind any changes that cannot be reverted.",
  NoRequestMetrics: "Updates the first clusters although the workload has no request metrics. The gate passes only if this revision adds them.",
  BaselineFailing: "Updates the clusters that are already failing, for the rest of this run. They must meet the minimum with this revision.",
  PodCanaryUnsupported: "Updates all pods of the clusters that cannot have a pod canary.",
  PodCanaryNoTraffic: "Continues although too few requests reach the canary pods. Errors still fail the run.",
  TrafficDropped: "Accepts that the clusters that are updated so far have less traffic than before. Errors still fail the run.",
  SlowerThanBaseline: "Accepts that the clusters that are updated so far are slower than before. Errors still fail the run.",
  EarlierStageFailing: "Continues the run, and ignores failures that only earlier stages show.",
};

function resumeText(data) {
  const hold = [data, ...data.runs].map(({ waitingOn }) => waitingOn).find((waiting) => RESUME_TEXTS[waiting?.reason]);
  return hold ? `${withLocalTimes(hold.message)}\n\n${RESUME_TEXTS[hold.reason]}` : "Releases the hold.";
}

function retryText({ strategy, analysisTemplates = [] }) {
  const isOutdated = [strategy, ...analysisTemplates].some((pinned) => pinned?.outdated);
  return isOutdated ? "Continues with the current strategy and analysis templates, and retries what has failed." : "Retries the failed update, even if the revision is quarantined.";
}

// Returns whether the controller lists an action for a rollout, a run or a revision.
const offers = (subject, action) => subject?.availableActions?.includes(action) ?? false;

// A pipeline shows each run in progress with its own buttons.
export const hasPipeline = ({ stages, runs }) => stages.length > 0 || runs.length > 1;
const isInPipeline = (data) => hasPipeline(data) && data.runs.some(({ run }) => run === data.run);
const nameOf = (data, revision = data.revision) => revisionName(findRevision(data, revision));
// Returns the revision that can be expedited before its run has started, if any.
const expeditable = ({ revisions, runs }) => revisions.find((one) => offers(one, "Expedite") && !runs.some(({ revision }) => revision === one.revision));
const expediteText = (name) => `Takes revision ${name} past the queue, pauses and soaks, and skips analysis Jobs. Health checks and approvals still apply, and a failed metric still rolls back.`;

// `button` is the value sent to the API, `verb` is the RBAC verb required, and `when` selects the states that offer the action.
// `text` is the description in the dialog. `label` and `text` can be functions of the rollout. `whenInRun`
// selects the runs in progress that offer the action. `subject` returns the fields of the request that name the revision, if it is not that of a run.
const ACTIONS = [
  { button: "Approve", verb: "approve", label: "Approve", text: approvalText,
    whenInRun: (run) => offers(run, "Approve") },
  { button: "Review", label: "Review", text: (data) => `Revision ${nameOf(data)} waits for an approval that you may not give.`,
    whenInRun: (run) => offers(run, "Approve") && !can("approve") },
  { button: "Pause", verb: "deploy", label: "Pause", text: "Pauses the rollout. No more clusters are updated, and the step timer stops until the rollout is resumed.",
    when: ({ paused, phase, runs }) => !paused && (runs.length > 0 || !FINISHED.has(phase)) },
  { button: "Continue", verb: "deploy", label: (data) => (offers(data, "Resume") ? "End pause" : "Resume"),
    text: "Ends the pause. Any hold stays in effect.", when: (data) => data.paused },
  { button: "Abort", verb: "abort", label: "Abort", needsReason: true,
    text: (data) => `Aborts the run of revision ${nameOf(data)}. Every cluster that runs it is rolled back to its previous state. ${REVERT_REMINDER}`,
    whenInRun: (run) => offers(run, "Abort") },
  { button: "Rollback", verb: "abort", label: (data) => `Roll back from ${versionOf(findRevision(data, data.rollback.revision))}`, needsReason: true, text: rollbackText,
    subject: ({ rollback }) => ({ revision: rollback.revision, uninstall: !rollback.previousRevision }),
    when: (data) => Boolean(data.rollback) && offers(findRevision(data, data.rollback.revision), "Rollback") },
  { button: "Expedite", verb: "expedite", label: "Expedite", needsReason: true, text: (data) => expediteText(nameOf(data)),
    whenInRun: (run) => offers(run, "Expedite") },
  { button: "Expedite", verb: "expedite", label: (data) => `Expedite ${versionOf(expeditable(data))}`, needsReason: true,
    text: (data) => expediteText(revisionName(expeditable(data))),
    subject: (data) => ({ revision: expeditable(data).revision }),
    when: (data) => Boolean(expeditable(data)) },
  { button: "Retry", verb: "retry", label: "Retry", needsReason: true, text: retryText,
    whenInRun: (run) => offers(run, "Retry"),
    when: (data) => offers(data, "Retry") && !(isInPipeline(data) && offers(latestRun(data), "Retry")) },
  { button: "Resume", verb: "resume", label: "Resume", needsReason: true, text: resumeText,
    whenInRun: (run) => !run.rollout.paused && offers(run, "Resume") && !offers(run.rollout, "Resume"),
    when: (data) => !data.paused && offers(data, "Resume") },
];
export const UNDO = { button: "Undo", verb: "deploy", label: "Restore revision", text: "Restores this revision in the spec and starts a new run that rolls it out step by step:" };

const latestRun = (data) => data.runs.find(({ run }) => run === data.run);

// Returns the rollout with the fields of one of its runs in progress.
const inRun = (data, run) => ({ ...data, stage: "", availableActions: [], ...run, rollout: data });

function approvalText(data) {
  const { stage, step, run, runs } = data;
  if (data.waitingOn?.reason === "PodCanaryUnsupported") return `Updates all pods to revision ${nameOf(data)} in the clusters of this step that cannot have a pod canary.`;
  if (step > 0) return `Approves step ${step}${stage && ` of stage ${stage}`} for revision ${nameOf(data)}, so that its run continues.`;
  const skipped = runs.filter((other) => other.run < run && other.stage === stage && !other.hasEntered);
  const note = skipped.map((other) => ` It replaces ${revisionName(other)}, which waits there too.`).join("");
  return `Approves revision ${nameOf(data)} for stage ${stage}, so that its clusters are updated.${note}`;
}

function rollbackText(data) {
  const { revision: latest, workload, rollback: { revision, previousRevision } } = data;
  const sentences = [
    `Rolls back revision ${nameOf(data, revision)} without steps or pauses, and quarantines it.`,
    latest !== revision && `This is the accepted revision, not that of the latest run, ${nameOf(data, latest)}.`,
    previousRevision ? `Revision ${nameOf(data, previousRevision)} is accepted again.` : "Every cluster returns to its state before this rollout.",
    !previousRevision && !workload && "This is the first installation: any objects that it created are deleted from all clusters.",
    REVERT_REMINDER,
  ];
  return sentences.filter(Boolean).join(" ");
}

const resolveText = (text, data) => (typeof text === "function" ? text(data) : text);

let user = null;
// The rollout on the page, and the user's verbs on it. `verbs` is null until they are requested.
let current = { data: null, verbs: null };

export async function loadSession() {
  // The connection banner already reports a failure.
  const response = await fetch("api/v1/me").catch(() => null);
  user = response?.ok ? (await response.json()).user : null;
  current = { data: current.data, verbs: null };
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
  const response = await fetch("api/v1/login", { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ token }) });
  setText(byId("login-note"), response.ok ? "" : await response.text());
  if (response.ok) await loadSession();
  return response.ok;
}

async function logOut() {
  await fetch("api/v1/login", { method: "DELETE" });
  location.reload();
}

export const can = (verb) => current.verbs?.includes(verb);

// Shows the actions that apply to the current state and that the user may perform.
export function fillButtons(line, data) {
  if (current.data?.uid !== data.uid) current = { verbs: null };
  current.data = data;
  if (user && !current.verbs) loadPermissions(line, current);
  const only = hasPipeline(data) ? undefined : data.runs[0];
  const shown = ACTIONS.filter((action) => (action.when ? action.when(data) && can(action.verb) : only && appliesToRun(action, data, only)));
  // Rejecting an earlier revision is rarely the remedy for the latest run.
  const isLast = (action) => action.button === "Rollback" && data.rollback.revision !== data.revision;
  shown.sort((left, right) => isLast(left) - isLast(right));
  const key = shown.map((action) => `${action.button} ${resolveText(action.label, data)}`).join(",");
  if (line.dataset.shown === key) return;
  line.dataset.shown = key;
  line.hidden = shown.length === 0;
  line.replaceChildren(...shown.map(actionButton));
}

const appliesToRun = (action, data, run) => action.whenInRun?.(inRun(data, run)) && (!action.verb || can(action.verb));

// Returns the buttons of a run in a pipeline. They have no listeners, because `patch` would drop them; see `onRunButton`.
export function runButtons(data, run) {
  return ACTIONS.filter((action) => appliesToRun(action, data, run)).map(({ button: name, label }) => {
    const node = element("button", name === "Approve" ? "primary" : "", label);
    node.ariaLabel = `${label} ${versionOf(run)}`;
    setData(node, { action: name, run: run.run });
    return node;
  });
}

export function onRunButton({ target: { dataset } }) {
  const action = ACTIONS.find(({ button: name }) => name === dataset.action);
  const run = current.data.runs.find((one) => String(one.run) === dataset.run);
  if (action && run) confirmAction(action, run);
}

async function loadPermissions(line, target) {
  target.verbs = [];
  const response = await fetch(`api/v1/rollouts/${encodeURIComponent(target.data.name)}/permissions`).catch(() => null);
  if (response?.ok) target.verbs = await response.json();
  if (target === current) fillButtons(line, target.data);
}

export function actionButton(action) {
  const node = button(resolveText(action.label, current.data), () => confirmAction(action, action.whenInRun && !action.when ? current.data.runs[0] : undefined), action.button === "Approve" ? "primary" : "");
  node.dataset.action = action.button;
  return node;
}

// Opens the confirmation dialog. The action is bound to the run, stage, step and revision shown now, even if the rollout advances meanwhile.
// `target` is the run in progress that the action is for, if it is not for the rollout as a whole.
function confirmAction(action, target) {
  const data = target ? inRun(current.data, target) : current.data;
  const applies = target ? action.whenInRun(data) : action.when?.(data) ?? !action.whenInRun;
  if (!applies) return;
  const { name, run = 0, stage = "", step = 0 } = data;
  const subject = action.subject?.(data) ?? { revision: target?.revision };
  const label = resolveText(action.label, data);
  const dialog = byId("action-dialog");
  setText(byId("action-title"), `${label}: ${name}${target ? ` ${versionOf(target)}` : ""}`);
  showReview(["Approve", "Review"].includes(action.button) ? data : null);
  byId("action-confirm").hidden = !action.verb;
  setText(byId("action-text"), resolveText(action.text, data));
  setText(byId("action-confirm"), label);
  setText(byId("action-note"), "");
  byId("action-reason").value = "";
  byId("action-reason").required = action.needsReason === true;
  byId("action-reason-label").hidden = !action.verb || action.verb === "deploy";
  byId("action-confirm").onclick = async (event) => {
    event.preventDefault();
    if (!byId("action-reason").reportValidity()) return;
    byId("action-confirm").disabled = true;
    const result = await postAction({ rollout: name, button: action.button, run, stage, step, ...subject, reason: byId("action-reason").value }, action.revision);
    byId("action-confirm").disabled = false;
    if (result.ok) dialog.close();
    else setText(byId("action-note"), result.message);
  };
  dialog.showModal();
  if (!byId("review").hidden) byId("action-cancel").focus({ preventScroll: true });
}

async function postAction(request, revision) {
  try {
    if (revision) {
      const payload = await fetch(`api/v1/rollouts/${encodeURIComponent(request.rollout)}/payloads/${revision}`);
      if (!payload.ok) return { ok: false, message: await payload.text() };
      request.payload = await payload.json();
    }
    const headers = { "content-type": "application/json", "x-rollout-page": "1" };
    const response = await fetch("api/v1/actions", { method: "POST", headers, body: JSON.stringify(request) });
    return response.ok ? { ok: true, ...(await response.json()) } : { ok: false, message: await response.text() };
  } catch (error) {
    return { ok: false, message: `Request failed: ${error.message}` };
  }
}

byId("log-out").addEventListener("click", logOut);
byId("action-cancel").addEventListener("click", () => byId("action-dialog").close());
