// The user's session, and the action buttons of a rollout.

import { button, byId, setText, shortRevision } from "./common.js";
import { isDegraded } from "./states.js";

const FINISHED = new Set(["Succeeded", "RolledBack", "Failed"]);

// The holds that the Resume action releases, each with its description in the dialog.
const RESUME_TEXTS = {
  StoreRebuilt: "Resumes the run that was recovered after the controller's store was lost.",
  EarlierRevisionRejected: "Resumes the revisions that were submitted before an earlier one was rejected. They may have the same defect.",
};
const resumeText = ({ waitingOn }) => RESUME_TEXTS[waitingOn?.reason];

// `button` is the value sent to the API, `verb` is the RBAC verb required, and `when` selects the states that offer the action.
// `text` is the description in the dialog. `label` and `text` can be functions of the rollout.
const ACTIONS = [
  { button: "Approve", verb: "approve", label: "Approve", text: approvalText,
    when: ({ waitingOn }) => waitingOn?.reason === "Approval" },
  { button: "Pause", verb: "deploy", label: "Pause", text: "Pauses the rollout. No more clusters are updated, and the step timer stops until the rollout is resumed.",
    when: ({ paused, phase }) => !paused && !FINISHED.has(phase) },
  { button: "Continue", verb: "deploy", label: "Resume", text: "Resumes the paused rollout.", when: (data) => data.paused && !resumeText(data) },
  { button: "Abort", verb: "abort", label: "Abort", needsReason: true,
    text: ({ revision }) => `Aborts the run of revision ${shortRevision(revision)}. Every updated cluster is rolled back to its previous state.`,
    when: ({ phase, run, finishedAt }) => run > 0 && !finishedAt && phase !== "RollingBack" },
  { button: "Rollback", verb: "abort", label: ({ rollback }) => `Roll back ${shortRevision(rollback.revision)}`, needsReason: true, text: rollbackText,
    when: ({ rollback }) => Boolean(rollback) },
  { button: "Retry", verb: "retry", label: "Retry", needsReason: true, text: "Retries the failed update, even if the revision is quarantined.",
    when: (data) => data.waitingOn?.reason !== "EarlierRevisionRejected"
      && (["RolledBack", "Failed", "Holding"].includes(data.phase) || data.counts?.failed > 0 || isDegraded(data)) },
  { button: "Resume", verb: "resume", label: "Resume", needsReason: true, text: resumeText, when: resumeText },
];
export const UNDO = { button: "Undo", verb: "deploy", label: "Restore revision", text: "Restores this revision in the spec and starts a new run that rolls it out step by step:" };

function approvalText({ stage, step }) {
  if (!stage) return "Approves the current step, so that the rollout continues.";
  return step === 0 ? `Approves stage ${stage}, so that its clusters are updated.` : `Approves step ${step} of stage ${stage}, so that the rollout continues.`;
}

function rollbackText({ revision: latest, workload, rollback: { revision, previousRevision } }) {
  const sentences = [
    `Rolls back revision ${shortRevision(revision)} without steps or pauses, and quarantines it.`,
    latest !== revision && `This is the accepted revision, not that of the latest run (${shortRevision(latest)}).`,
    previousRevision ? `Revision ${shortRevision(previousRevision)} is accepted again.` : "Every cluster returns to its state before this rollout.",
    !previousRevision && !workload && "This is the first installation: any objects that it created are deleted from all clusters.",
    "The spec is not changed.",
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
  const shown = ACTIONS.filter((action) => action.when(data) && can(action.verb));
  const key = shown.map((action) => `${action.button} ${resolveText(action.label, data)}`).join(",");
  if (line.dataset.shown === key) return;
  line.dataset.shown = key;
  line.hidden = shown.length === 0;
  line.replaceChildren(...shown.map(actionButton));
}

async function loadPermissions(line, target) {
  target.verbs = [];
  const response = await fetch(`api/v1/rollouts/${encodeURIComponent(target.data.name)}/permissions`).catch(() => null);
  if (response?.ok) target.verbs = await response.json();
  if (target === current) fillButtons(line, target.data);
}

export function actionButton(action) {
  const node = button(resolveText(action.label, current.data), () => confirmAction(action), action.button === "Approve" ? "primary" : "");
  node.dataset.action = action.button;
  return node;
}

// Opens the confirmation dialog. The action is bound to the run, stage, step and revision shown now, even if the rollout advances meanwhile.
function confirmAction(action) {
  const { data } = current;
  if (action.when && !action.when(data)) return;
  const { name, run = 0, stage = "", step = 0 } = data;
  const rollback = action.button === "Rollback" ? { revision: data.rollback.revision, uninstall: !data.rollback.previousRevision } : {};
  const label = resolveText(action.label, data);
  const dialog = byId("action-dialog");
  setText(byId("action-title"), `${label}: ${name}`);
  setText(byId("action-text"), resolveText(action.text, data));
  setText(byId("action-confirm"), label);
  setText(byId("action-note"), "");
  byId("action-reason").value = "";
  byId("action-reason").required = action.needsReason === true;
  byId("action-reason-label").hidden = action.verb === "deploy";
  byId("action-confirm").onclick = async (event) => {
    event.preventDefault();
    if (!byId("action-reason").reportValidity()) return;
    byId("action-confirm").disabled = true;
    const result = await postAction({ rollout: name, button: action.button, run, stage, step, ...rollback, reason: byId("action-reason").value }, action.revision);
    byId("action-confirm").disabled = false;
    if (result.ok) dialog.close();
    else setText(byId("action-note"), result.message);
  };
  dialog.showModal();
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
