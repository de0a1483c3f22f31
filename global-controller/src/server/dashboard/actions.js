// The user's session, and the action buttons of a rollout.

import { byId, element, fetchJson, localText, setData, setText, targetOf } from "./common.js";
import { openDialog, postAction } from "./dialog.js";

// The delay before a failed request for permissions is repeated.
const RETRY_MILLIS = 2_000;
// By `button`. The other actions have no reason.
const REASONS = {
  Approve: "optional",
  Abort: "required",
  Rollback: "required",
  Expedite: "required",
  Retry: "required",
  Resume: "required",
};

let user = null;
// The verbs for actions on a selection that the user has in any namespace.
let bulkVerbs = [];
// The user's verbs on the rollout, or the `error` of the last attempt to load them. `key` identifies its state.
let permissions = { key: null, verbs: [], error: "" };
// The page of the rollout, and the run that it shows.
let current = { page: null, view: null };
// An action without an outcome, and the page on which it was confirmed. Any later page lists it if it is still pending.
let unanswered = { page: null, text: "" };

export async function loadSession() {
  // The connection banner already reports a failure.
  const response = await fetch("api/v1/me?verbs=true").catch(() => null);
  if (!response || response.status >= 500) setTimeout(loadSession, RETRY_MILLIS);
  const session = response?.ok ? await response.json() : {};
  user = session.user;
  bulkVerbs = session.verbs ?? [];
  permissions = { key: null, verbs: [], error: "" };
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

export const can = (verb) => permissions.verbs.includes(verb);

export const canInBulk = (verb) => bulkVerbs.includes(verb);

export const fetchVerbs = (name) => fetchJson(`rollouts/${encodeURIComponent(name)}/permissions`);

// The namespaces of a rollout, and those that its rollback restores, can change with each run.
const permissionsKey = ({ uid, run, acceptedRevision }) => [uid, run, acceptedRevision].join();

async function loadPermissions(rollout) {
  const { uid, name } = rollout;
  // The buttons stay while the verbs on the same rollout are loaded again.
  const verbs = permissions.key?.startsWith(uid) ? permissions.verbs : [];
  const loading = { key: permissionsKey(rollout), verbs, error: "" };
  permissions = loading;
  do {
    try {
      Object.assign(loading, { verbs: await fetchVerbs(name), error: "" });
      return;
    } catch (error) {
      loading.error = error.message;
      await new Promise((resolve) => setTimeout(resolve, RETRY_MILLIS));
    }
  } while (permissions === loading && !byId("rollout").hidden);
  // The user has left the page, so the next visit starts over.
  loading.key = null;
}

/**
 * Returns the buttons that the user may press now. They have no listeners, because `patch` would drop them.
 * @param {{rollout: {uid: string, name: string, run: number, acceptedRevision: string | null}}} page
 * @param {RunView} view
 */
export function actionButtons(page, view) {
  current = { page, view };
  if (user && permissions.key !== permissionsKey(page.rollout)) loadPermissions(page.rollout);
  const isAllowed = ({ button, verb }) => (button === "Review" ? !can("approve") : can(verb));
  return view.actions.filter(isAllowed).map((offer) => {
    const node = element("button", "", offer.label);
    setData(node, { action: offer.button, index: view.actions.indexOf(offer) });
    return node;
  });
}

// Returns the notes on actions that are pending, and on buttons that may be missing.
export function actionNotes(page) {
  const pending =
    page.pendingActions.length === 0 && unanswered.page === page ? [unanswered.text] : page.pendingActions;
  const notes = pending.map((text) => `Not applied yet: ${text}`);
  if (permissions.error)
    notes.push(`Unable to load your permissions, so actions may be missing. Retrying: ${permissions.error}`);
  return notes.map((text) => element("p", "banner", text));
}

// What a restore does depends on the other runs, so the server describes it on demand.
export async function confirmRestore(name, revision) {
  const { hash } = location;
  const path = `rollouts/${encodeURIComponent(name)}?limit=1&restore=${revision}`;
  const offer = await fetchJson(path).then(
    ({ restore }) => restore,
    (error) => ({ title: `Restore revision: ${name}`, text: [`Unable to load the rollout: ${error.message}`] }),
  );
  if (location.hash === hash && !byId("action-dialog").open) confirmAction(offer);
}

/**
 * The request names what the dialog shows, even if the rollout advances meanwhile.
 * @param {Offer} offer
 */
function confirmAction({ button, label, title, text, request }) {
  const { rollout } = current.page;
  const run = rollout.runs.find(({ run: number }) => number === current.view.run);
  const submit = async (reason) => {
    const { page } = current;
    const result = await postAction(request, reason);
    if (result.outcome === "Pending") unanswered = { page, text: title };
    return result;
  };
  openDialog({
    title,
    text: localText(text),
    label,
    review: ["Approve", "Review"].includes(button) ? { ...rollout, stage: "", ...run } : null,
    reason: REASONS[button],
    submit: request && submit,
  });
}

const closeMenu = () => document.querySelector(".menu [open]")?.removeAttribute("open");

byId("rollout").addEventListener("click", (event) => {
  const { index } = targetOf(event).dataset;
  if (!index) return;
  closeMenu();
  confirmAction(current.view.actions[index]);
});
addEventListener("keydown", ({ key }) => key === "Escape" && closeMenu());
byId("log-out").addEventListener("click", logOut);
