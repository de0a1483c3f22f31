// The dashboard's entry point. Renders the last state that the controller sent, and shows how old that state is.

import {
  absoluteTime, byId, button, clock, duration, element, group, placeInOrder, plural, refreshRelativeTimes, sentenceCase, setData,
  setNote, setText, setTooltip, shortRevision, theme, withLocalTimes,
} from "./common.js";
import { drawFleet, drawLegend, groupBy } from "./fleet.js";
import { drawHistory, loadOlderRuns, runListItem } from "./history.js";
import { runLink, showRun } from "./run.js";

// Heartbeat age at which a member is unreachable. Must match the controller's threshold.
const UNREACHABLE_AFTER_MILLIS = 15_000;
// The controller sends an event every second, so this is three missed events.
const LOST_AFTER_MILLIS = 4_000;
// An open connection that delivers no events for this long is replaced.
const RECONNECT_AFTER_MILLIS = 12_000;
// EventSource does not reconnect after an HTTP error, so the dashboard retries after this delay.
const RETRY_MILLIS = 2_000;
// Limits that keep rendering fast for large fleets.
const MAX_ROWS = 100;
const MAX_CARDS = 50;
// Maximum number of payload objects listed on a rollout card.
const MAX_OBJECTS = 10;
// Debounce delay, so that a burst of events causes one render.
const DRAW_DELAY_MILLIS = 50;

const collator = new Intl.Collator("en", { numeric: true });

// Display of each ReportOutcome.
const OUTCOMES = {
  Accepted: { tone: "busy", icon: "◔", text: "assignment accepted" },
  Observed: { tone: "neutral", icon: "○", text: "not updated yet" },
  Progressing: { tone: "busy", icon: "◐", text: "updating" },
  ManagedByGitOps: { tone: "bad", icon: "⇤", text: "reverted by GitOps" },
  ManualPodDeletion: { tone: "busy", icon: "◔", text: "waiting for manual pod deletion" },
  Healthy: { tone: "good", icon: "●", text: "healthy" },
  PreviousChanged: { tone: "bad", icon: "▲", text: "changed before the update" },
  WorkloadMissing: { tone: "bad", icon: "▲", text: "workload missing" },
  Rejected: { tone: "bad", icon: "▲", text: "rejected by the API server" },
  Reverted: { tone: "bad", icon: "▲", text: "rolled back by the agent" },
  Drifted: { tone: "bad", icon: "▲", text: "drifted" },
  Contended: { tone: "bad", icon: "▲", text: "field manager conflict" },
  Withdrawn: { tone: "neutral", icon: "○", text: "withdrawn" },
};
// Healthy, but a StatefulSet's partition keeps some pods on an older template.
const PARTIAL = { tone: "good", icon: "◕", text: "healthy, partial" };
// Most severe first. A member with several workloads shows the most severe outcome.
const SEVERITY = ["bad", "busy", "neutral", "good"];

const PHASES = {
  Pending: { tone: "neutral", icon: "○" },
  Progressing: { tone: "busy", icon: "◐" },
  Verifying: { tone: "busy", icon: "◔" },
  Paused: { tone: "busy", icon: "❚❚" },
  Holding: { tone: "bad", icon: "▲" },
  RollingBack: { tone: "bad", icon: "↩" },
  RolledBack: { tone: "bad", icon: "↩" },
  Succeeded: { tone: "good", icon: "✓" },
  Failed: { tone: "bad", icon: "✕" },
};
// The API reports a wait for approval as Holding, but it is a planned stop and not an error.
const AWAITING_APPROVAL = { tone: "busy", icon: "◔", text: "Awaiting approval" };
// The phase stays Succeeded when a failure in the rollback window is only reported.
const DEGRADED = { tone: "bad", icon: "▲", text: "Succeeded, degraded" };
const STAGE_STATES = { Succeeded: "done", Progressing: "current", Failed: "failed" };
const FINISHED = new Set(["Succeeded", "RolledBack", "Failed"]);

// A title for each value of status.waitingOn.reason (see `WaitingOn` in rollout-core).
const WAITING_TITLES = {
  Withdrawal: "Withdrawing assignments",
  PayloadTooLarge: "Payload too large",
  Invalid: "Invalid spec",
  HubRestored: "Hub restored from a backup",
  StoreRebuilt: "Controller store rebuilt",
  NoPayload: "Nothing to roll out",
  TargetMissing: "Target cluster not found",
  NoMembersSelected: "No clusters selected",
  StageEmpty: "Stage has no clusters",
  DependencyNotReady: "Waiting for a dependency",
  DependencyMissing: "Dependency not found",
  DependencyFailed: "Dependency failed",
  DependencyCycle: "Dependency cycle",
  DegradedAfterSuccess: "Degraded after success",
  Conflicted: "Conflict with another rollout",
  Quarantined: "Revision quarantined",
  RollbackIncomplete: "Rollback incomplete",
  Rollback: "Rolling back",
  RollbackBeforeUpdate: "Waiting for the rollback to finish",
  MemberRollback: "Rolling back a failed cluster",
  EarlierRollback: "Rolling back an earlier run",
  Paused: "Paused by a user",
  HubUnreachable: "Hub unreachable",
  ProgressDeadlineExceeded: "Progress deadline exceeded",
  WorkloadMissing: "Workload missing",
  Rejected: "Change rejected",
  MemberFailed: "Cluster failed",
  MemberUnhealthy: "Cluster no longer healthy",
  MemberDisrupted: "Waiting for pods after scaling or replacement",
  ClusterMismatch: "Wrong or duplicate cluster",
  MemberUnreachable: "Cluster unreachable",
  Cordoned: "Clusters cordoned",
  RollbackBlocked: "Rollback would fail",
  AgentTooOld: "Agent too old",
  StrictTolerance: "Unreachable cluster may have failed",
  Finishing: "Finishing updates after a failure",
  MaxFailuresExceeded: "Too many clusters failed",
  CatchUpHeld: "Catch-up on hold",
  Deferred: "Update deferred",
  Heartbeat: "Waiting for heartbeats",
  Observation: "Waiting for clusters to report their state",
  ManagedByGitOps: "Workload managed by GitOps",
  ManualPodDeletion: "Waiting for manual pod deletion",
  MemberHealth: "Waiting for clusters to become healthy",
  Pause: "Pause between steps",
  Approval: "Waiting for approval",
  Soak: "Soak after the last step",
  SourceMissing: "Prometheus source not found",
  SourceNotAllowed: "Prometheus source not allowed",
  AddressNotAllowed: "Prometheus address not allowed",
  Measurement: "Waiting for measurements",
  GateFailed: "Gate failed",
  GateInconclusive: "Gate inconclusive",
  GateNoData: "Gate has no data",
  GateUnconfigured: "No metric source configured",
  PlaceholderUnresolved: "A query placeholder has no value",
  QueryRejected: "Query rejected in the preflight",
  SourceUnreachable: "Source unreachable in the preflight",
  ControlGroupDegraded: "Control group degraded",
  Decision: "Waiting for the controller",
};

const state = {
  clusters: new Map(), // name -> { data, receivedAt, heartbeatAt, search }
  rollouts: new Map(), // name -> { data, receivedAt }
  names: null, // sorted member names; reset to null when a member is added or removed
  version: 0, // incremented when a member is added, removed or relabeled
  leader: null,
  fleet: "Fleet",
  connection: "connecting",
  lastEventAt: null,
  openedAt: Date.now(),
  synced: false,
  serverOffset: 0, // controller clock minus browser clock, in milliseconds
};

// ---- Event stream

let source = null;
let retryTimer = null;

function connect() {
  clearTimeout(retryTimer);
  if (source) source.close();
  state.openedAt = Date.now();
  state.synced = false;
  const current = new EventSource("api/v1/events");
  source = current;
  const on = (name, apply) => current.addEventListener(name, (event) => receive(current, event, apply));
  on("snapshot", applySnapshot);
  on("cluster", (cluster) => upsertCluster(cluster, Date.now()));
  on("cluster-removed", ({ name }) => {
    state.clusters.delete(name);
    state.names = null;
    state.version += 1;
  });
  on("rollout", (rollout) => state.rollouts.set(rollout.name, { data: rollout, receivedAt: Date.now() }));
  on("rollout-removed", ({ name }) => state.rollouts.delete(name));
  on("leader", (leader) => (state.leader = leader));
  on("time", applyTime);
  current.onerror = () => {
    if (current !== source) return;
    // EventSource does not expose the HTTP status, so check separately whether a login is required.
    if (current.readyState === EventSource.CLOSED) loadSession();
    // Events may have been missed, so ignore the new connection until it sends a snapshot.
    state.synced = false;
    markDisconnected();
    if (current.readyState === EventSource.CLOSED) retryLater();
  };
}

function retryLater() {
  clearTimeout(retryTimer);
  // A retry cannot succeed until the user logs in.
  if (!byId("login").hidden) return;
  retryTimer = setTimeout(connect, RETRY_MILLIS);
}

function receive(from, event, apply) {
  if (from !== source) return;
  if (event.type === "snapshot") state.synced = true;
  if (!state.synced) return;
  try {
    apply(JSON.parse(event.data));
  } catch (error) {
    // The state is incomplete without this event. Reconnect to get a new snapshot.
    console.error("failed to read an event", event.type, error);
    state.synced = false;
    markDisconnected();
    source.close();
    retryLater();
    return;
  }
  state.lastEventAt = Date.now();
  setConnection("live");
  drawSoon();
}

function applySnapshot(snapshot) {
  const now = Date.now();
  setServerTime(snapshot.now);
  state.leader = snapshot.leader;
  if (snapshot.fleet) state.fleet = snapshot.fleet;
  state.clusters.clear();
  state.names = null;
  for (const cluster of snapshot.clusters ?? []) upsertCluster(cluster, now);
  state.rollouts.clear();
  for (const rollout of snapshot.rollouts ?? []) state.rollouts.set(rollout.name, { data: rollout, receivedAt: now });
}

function applyTime(time) {
  setServerTime(time.now);
  if (time.leader !== undefined) state.leader = time.leader;
  const now = Date.now();
  for (const [name, age] of Object.entries(time.heartbeatAgeMillis ?? {})) {
    const entry = state.clusters.get(name);
    if (entry) entry.heartbeatAt = now - age;
  }
}

function setServerTime(serverNow) {
  if (Number.isFinite(serverNow)) state.serverOffset = serverNow - Date.now();
}

function upsertCluster(cluster, now) {
  const before = state.clusters.get(cluster.name)?.data;
  if (!before) state.names = null;
  if (!before || JSON.stringify(before.labels) !== JSON.stringify(cluster.labels)) state.version += 1;
  const age = cluster.lastHeartbeatAgeMillis;
  state.clusters.set(cluster.name, {
    data: cluster,
    receivedAt: now,
    heartbeatAt: Number.isFinite(age) ? now - age : null,
    // Built on the first search, because it is slow for 10,000 members.
    search: null,
  });
}

function searchText(cluster) {
  const words = [cluster.name];
  for (const [key, value] of Object.entries(cluster.labels ?? {})) words.push(`${key}=${value}`);
  for (const workload of cluster.workloads ?? []) {
    words.push(workload.rollout, workload.stage && `stage=${workload.stage}`, workloadName(workload), workload.outcome, workload.message);
    words.push(outcomeOf(workload).text, ...Object.values(workload.images ?? {}));
  }
  return words.filter(Boolean).join("\n").toLowerCase();
}

// Before the first event, the dashboard is still connecting and has no stale data to warn about.
function markDisconnected() {
  setConnection(state.lastEventAt === null ? "connecting" : "lost");
}

function setConnection(connection) {
  if (state.connection === connection) return;
  state.connection = connection;
  drawSoon();
}

// ---- Member status

function isLost() {
  return state.connection === "lost";
}

// Returns a member's heartbeat age, reachability and most severe workload outcome.
function memberStatus(entry, now) {
  const age = entry.heartbeatAt === null ? null : Math.max(0, now - entry.heartbeatAt);
  // Time during which the dashboard itself was disconnected does not count against a member.
  const disconnectedMillis = isLost() ? now - state.lastEventAt : 0;
  const unreachable = entry.data.reachable === false || (age !== null && age - disconnectedMillis > UNREACHABLE_AFTER_MILLIS);
  const unknown = !unreachable && age === null;
  const worst = worstOutcome(entry.data.workloads ?? []);
  return { age, unreachable, unknown, worst, attention: unreachable || Boolean(entry.data.problem) || worst.tone === "bad" };
}

function worstOutcome(workloads) {
  const outcomes = workloads.map(outcomeOf);
  outcomes.sort((left, right) => SEVERITY.indexOf(left.tone) - SEVERITY.indexOf(right.tone));
  return outcomes[0] ?? { tone: "neutral", icon: "○", text: "no rollouts" };
}

function outcomeOf({ outcome, partial }) {
  if (outcome === "Healthy" && partial) return PARTIAL;
  if (!outcome) return { tone: "neutral", icon: "○", text: "no report yet" };
  return OUTCOMES[outcome] ?? { tone: "neutral", icon: "○", text: outcome };
}

function heartbeatText({ age, unreachable }) {
  if (age === null) return unreachable ? "never" : "none yet";
  return isLost() ? `last known: ${duration(age)} ago` : `${duration(age)} ago`;
}

// ---- Formatting

function workloadName(workload) {
  if (workload.objects !== undefined) {
    const unchecked = workload.uncheckedObjects ? `, ${workload.uncheckedObjects} applied without a health check` : "";
    return `${workload.readyObjects} of ${plural(workload.objects, "object")} ready${unchecked}`;
  }
  return `${workload.kind} ${workload.namespace}/${workload.name}`;
}

function objectCount(payload) {
  return payload?.objects ? plural(payload.objects.length, "object") : "";
}

function imageList(images) {
  const entries = Object.entries(images ?? {});
  return entries.map(([container, image]) => (entries.length === 1 ? image : `${container}: ${image}`));
}

// ---- Rendering

let drawTimer = null;

function drawSoon() {
  drawTimer ??= setTimeout(draw, DRAW_DELAY_MILLIS);
}

function draw() {
  clearTimeout(drawTimer);
  drawTimer = null;
  const now = Date.now();
  const members = listMembers(now);
  drawHeader(now, members);
  drawRollouts(now);
  drawFleet(members, { isLost: isLost(), version: state.version, applyFilter });
  drawMembers(members);
}

function listMembers(now) {
  state.names ??= [...state.clusters.keys()].sort(collator.compare);
  return state.names.map((name) => {
    const entry = state.clusters.get(name);
    return { name, entry, status: memberStatus(entry, now) };
  });
}

function drawHeader(now, members) {
  const unreachable = members.filter(({ status }) => status.unreachable).length;
  const unknown = members.filter(({ status }) => status.unknown).length;
  const since = state.lastEventAt;
  document.body.dataset.connection = state.connection;
  setText(byId("fleet"), state.fleet);
  setText(byId("leader"), leaderText());
  setText(byId("members-summary"), since === null ? "unknown" : membersText(members.length, unreachable, unknown));
  setText(byId("connection"), { connecting: "Connecting", live: "Live", lost: "Connection lost" }[state.connection]);
  setText(byId("connection-age"), since === null ? "" : `updated ${duration(now - since)} ago`);
  const banner = byId("stale-banner");
  if (isLost()) {
    setText(byId("stale-age"), `Last update ${duration(now - since)} ago.`);
    setTooltip(byId("stale-age"), absoluteTime(since));
  }
  if (banner.hidden !== !isLost()) banner.hidden = !isLost();
  const prefix = isLost() ? "Stale · " : unreachable > 0 ? `${unreachable} unreachable · ` : "";
  document.title = `${prefix}${state.fleet} · ClusterRollout`;
}

function leaderText() {
  if (state.lastEventAt === null) return "unknown";
  const { id, term } = state.leader ?? {};
  return id ? `${id}, term ${term}` : "none (rollouts are on hold)";
}

function membersText(total, unreachable, unknown) {
  const parts = [`${total}`];
  if (unreachable > 0) parts.push(`${unreachable} unreachable`);
  if (unknown > 0) parts.push(`${unknown} unknown`);
  if (total > 0 && unreachable + unknown === 0) parts.push("all reachable");
  return parts.join(", ");
}

// ---- Rollouts

const cards = new Map(); // rollout name -> elements of its card

function drawRollouts(now) {
  const all = [...state.rollouts.values()].sort(rolloutOrder);
  const shown = all.slice(0, MAX_CARDS);
  const keep = new Set(shown.map(({ data }) => data.name));
  for (const [name, card] of cards) if (!keep.has(name)) removeRendered(cards, name, card.root);
  placeInOrder(byId("rollouts"), shown.map((entry) => drawCard(entry, now)));
  const more = all.length - shown.length;
  const empty = state.lastEventAt === null ? "Waiting for the controller." : "No rollouts. Apply a ClusterScopeRollout to start one.";
  setNote(byId("rollouts-note"), all.length === 0 ? empty : more > 0 ? `${more} more not shown. To list all, run: kubectl get csro` : "");
}

// Rollouts in progress first, then the most recently started.
function rolloutOrder({ data: left }, { data: right }) {
  const finished = Number(FINISHED.has(left.phase)) - Number(FINISHED.has(right.phase));
  if (finished !== 0) return finished;
  const latest = (Date.parse(right.startedAt) || 0) - (Date.parse(left.startedAt) || 0);
  return latest || collator.compare(left.name, right.name);
}

function drawCard(entry, now) {
  const { data } = entry;
  let card = cards.get(data.name);
  if (!card) cards.set(data.name, (card = newCard(data.name)));
  if (card.entry !== entry) {
    card.entry = entry;
    fillCard(card, data);
  }
  fillCountdown(card, data, now);
  fillTimes(card.times, data, now + state.serverOffset);
  setText(card.age, isLost() ? `stale for ${duration(now - state.lastEventAt)}` : `updated ${duration(now - entry.receivedAt)} ago`);
  setTooltip(card.age, absoluteTime(isLost() ? state.lastEventAt : entry.receivedAt));
  return card.root;
}

function newCard(name) {
  const root = element("article", "card");
  const heading = element("h3", "", name);
  const phase = element("span", "phase");
  const payload = element("div", "payload");
  const bar = element("div", "bar");
  bar.setAttribute("role", "progressbar");
  bar.setAttribute("aria-label", "Healthy clusters");
  bar.setAttribute("aria-valuemin", "0");
  const segments = ["healthy", "updating", "not-started"].map((part) => element("span", part));
  bar.append(...segments);
  const counts = element("ul", "counts");
  const stages = element("ol", "steps");
  stages.setAttribute("aria-label", "Stages");
  const steps = element("ol", "steps");
  steps.setAttribute("aria-label", "Steps");
  const waiting = element("div", "waiting");
  const parts = { title: element("p", "waiting-title"), message: element("p", "waiting-message"), remaining: element("span"), remainingNote: element("small") };
  const countdown = element("p", "countdown");
  countdown.append(parts.remaining, parts.remainingNote);
  waiting.append(parts.title, parts.message, countdown);
  const gate = element("p", "muted");
  const times = element("span");
  const age = element("span");
  const detail = element("a");
  const buttons = element("p", "buttons");
  buttons.hidden = true;
  const history = element("details", "history");
  const runs = element("ol", "runs");
  history.append(element("summary", "", "History"), runs);
  history.addEventListener("toggle", () => history.open && loadHistory(name, runs));
  root.append(group("div", "card-head", heading, phase), payload, bar, counts, stages, steps, waiting, gate, buttons, history, group("p", "card-foot", times, detail, age));
  root.dataset.rollout = name;
  return { buttons, history, runs, root, phase, payload, bar, segments, counts, stages, steps, waiting, countdown, ...parts, gate, times, detail, age };
}

// Loaded on demand, because the history of every rollout is too large for the event stream.
async function loadHistory(name, list) {
  try {
    const response = await fetch(`api/v1/rollouts/${encodeURIComponent(name)}/history`);
    if (!response.ok) throw new Error(`HTTP ${response.status}`);
    const { runs, payloads } = await response.json();
    const rollout = state.rollouts.get(name)?.data;
    const items = runs.reverse().map((run) => {
      const payload = payloads[run.revision];
      const summary = imageList(payload?.images).join(", ") || objectCount(payload) || shortRevision(run.revision);
      const item = runListItem({ ...run, uid: rollout?.uid ?? "" }, `Run ${run.run}`, summary);
      if (can(name, "deploy") && payload && run.revision !== rollout?.revision) {
        item.append(" ", actionButton(rollout, { ...UNDO, revision: run.revision, text: `${UNDO.text} ${summary}.` }));
      }
      return item;
    });
    const shown = new Set(runs.map(({ run }) => `${rollout?.uid}/${run}`));
    const older = group("li", "", button("Older runs", () => loadOlderRuns(older, name, shown)));
    list.replaceChildren(...items, older);
  } catch (error) {
    list.replaceChildren(element("li", "muted", `Failed to load the history: ${error.message}`));
  }
}

const isDegraded = ({ waitingOn }) => waitingOn?.reason === "DegradedAfterSuccess";

function fillCard(card, data) {
  const historyKey = `${data.run} ${data.phase}`;
  if (card.history.open && card.history.dataset.shown !== historyKey) loadHistory(data.name, card.runs);
  card.history.dataset.shown = historyKey;
  const counts = data.counts ?? {};
  const awaitsApproval = data.phase === "Holding" && data.waitingOn?.reason === "Approval";
  const phase = awaitsApproval ? AWAITING_APPROVAL : isDegraded(data) ? DEGRADED : PHASES[data.phase] ?? { tone: "neutral", icon: "○" };
  setData(card.root, { phase: data.phase ?? "", healthy: counts.healthy ?? 0, total: counts.total ?? 0, step: data.step ?? 0 });
  card.detail.hidden = !data.run;
  card.detail.href = runLink(data.uid, data.run);
  setText(card.detail, `Run ${data.run}: timeline and analysis`);
  card.phase.className = `phase tone-${phase.tone}`;
  setText(card.phase, `${phase.icon} ${phase.text ?? sentenceCase(data.phase ?? "New")}${data.paused && data.phase !== "Paused" ? ", paused" : ""}`);
  card.payload.replaceChildren(...payloadLines(data), ...releaseLines(data));
  fillBar(card, counts);
  fillStages(card.stages, data);
  fillSteps(card.steps, data);
  fillButtons(card.buttons, data);
  const waiting = data.waitingOn;
  card.waiting.hidden = !waiting;
  setText(card.title, waiting ? (WAITING_TITLES[waiting.reason] ?? sentenceCase(waiting.reason)) : "");
  setText(card.message, withLocalTimes(waiting?.message ?? ""));
  card.gate.hidden = !data.gate;
  setText(card.gate, data.gate ? [`Gate: ${data.gate.message || sentenceCase(data.gate.mode)}`, ...(data.gate.warnings ?? [])].join(" · Warning: ") : "");
}

function payloadLines(data) {
  const revision = data.revision ? `, revision ${shortRevision(data.revision)}` : "";
  if (data.objects?.length) {
    const lines = [element("p", "muted", plural(data.objects.length, "object") + revision)];
    for (const object of data.objects.slice(0, MAX_OBJECTS)) lines.push(element("p", "image", object));
    const more = data.objects.length - MAX_OBJECTS;
    if (more > 0) lines.push(element("p", "muted", `and ${more} more`));
    return lines;
  }
  if (!data.workload) return [element("p", "muted", "no workload specified")];
  const lines = [element("p", "muted", workloadName(data.workload) + revision)];
  for (const image of imageList(data.workload.images)) lines.push(element("p", "image", image));
  return lines;
}

function releaseLines({ queuedRevision, expeditedBy, rollback }) {
  const lines = [
    queuedRevision && `Revision ${shortRevision(queuedRevision)} is queued`,
    expeditedBy && `Expedited by ${expeditedBy}`,
    rollback?.windowEndsAt && `Rollback window of revision ${shortRevision(rollback.revision)} ends at ${withLocalTimes(rollback.windowEndsAt)}`,
  ];
  return lines.filter(Boolean).map((line) => element("p", "", line));
}

function fillBar(card, counts) {
  const { total = 0, assigned = 0, healthy = 0, updating = 0, notStarted = 0, unreachable = 0 } = counts;
  const { rollingBack = 0, rolledBack = 0, failed = 0, deferred = 0, skipped = 0, partial = 0 } = counts;
  const widths = [healthy, updating + rollingBack, notStarted + rolledBack + deferred];
  widths.forEach((width, index) => (card.segments[index].style.flexGrow = String(width)));
  card.bar.setAttribute("aria-valuenow", String(healthy));
  card.bar.setAttribute("aria-valuemax", String(Math.max(total, 1)));
  card.bar.setAttribute("aria-valuetext", `${healthy} of ${plural(total, "cluster")} healthy, ${updating} updating`);
  const items = [countItem(`${healthy} of ${total}`, "healthy"), countItem(assigned, "assigned")];
  if (partial > 0) items.push(countItem(partial, "partially updated"));
  if (updating > 0) items.push(countItem(updating, "updating", "tone-busy"));
  if (deferred > 0) items.push(countItem(deferred, "deferred", "tone-bad"));
  if (notStarted > 0) items.push(countItem(notStarted, "not started"));
  if (failed > 0) items.push(countItem(failed, "failed", "tone-bad"));
  if (rollingBack > 0) items.push(countItem(rollingBack, "rolling back", "tone-busy"));
  if (rolledBack > 0) items.push(countItem(rolledBack, "rolled back"));
  if (skipped > 0) items.push(countItem(skipped, "skipped"));
  if (unreachable > 0) items.push(countItem(unreachable, "unreachable", "tone-bad"));
  card.counts.replaceChildren(...items);
}

function countItem(count, label, className = "") {
  return group("li", className, element("b", "", String(count)), ` ${label}`);
}

function fillStages(list, { stages = [] }) {
  list.hidden = stages.length === 0;
  list.replaceChildren(...stages.map(({ name, phase, healthy, total, failed }) => {
    const item = element("li", "", `${name} · ${phase.toLowerCase()} · ${healthy} of ${total} healthy${failed ? `, ${failed} failed` : ""}`);
    setData(item, { stage: name, state: STAGE_STATES[phase] ?? "next" });
    if (phase === "Progressing") item.setAttribute("aria-current", "step");
    return item;
  }));
}

// `data.steps` holds the weight of each step of the current stage, in percent.
function fillSteps(list, data) {
  const finished = data.phase === "Succeeded";
  const items = (data.steps ?? []).map((weight, index) => {
    const number = index + 1;
    const progress = finished || number < data.step ? "done" : number === data.step ? "current" : "next";
    const item = element("li", "", `${progress === "done" ? "✓ " : ""}${number}${weight ? ` · ${weight}%` : ""}`);
    item.dataset.state = progress;
    if (progress === "current") item.setAttribute("aria-current", "step");
    if (progress === "done") item.append(element("span", "visually-hidden", "done"));
    return item;
  });
  list.hidden = items.length === 0;
  list.replaceChildren(...items);
}

function fillCountdown(card, data, now) {
  const until = Date.parse(data.waitingOn?.until ?? "");
  card.countdown.hidden = Number.isNaN(until);
  if (Number.isNaN(until)) return;
  const remaining = until - state.serverOffset - now;
  setText(card.remaining, remaining > 0 ? clock(remaining) : "due");
  setText(card.remainingNote, remaining > 0 ? "remaining" : `${duration(-remaining)} ago`);
  setTooltip(card.countdown, absoluteTime(until - state.serverOffset));
}

function fillTimes(target, data, serverNow) {
  const started = Date.parse(data.startedAt ?? "");
  const finished = Date.parse(data.finishedAt ?? "");
  if (Number.isNaN(started)) {
    setText(target, "not started");
    setTooltip(target, "");
  } else if (Number.isNaN(finished)) {
    setText(target, `started ${duration(serverNow - started)} ago`);
    setTooltip(target, absoluteTime(started));
  } else {
    setText(target, `finished ${duration(serverNow - finished)} ago, took ${duration(finished - started)}`);
    setTooltip(target, `${absoluteTime(started)} to ${absoluteTime(finished)}`);
  }
}

// ---- Members

// Filters the member table and scrolls to it.
function applyFilter(words) {
  byId("filter").value = words;
  byId("members-heading").scrollIntoView({ block: "start" });
  saveViewToUrl();
}

// Stores the filter and grouping in the URL fragment, so that a shared link shows the same members.
function saveViewToUrl() {
  const view = new URLSearchParams();
  if (byId("filter").value) view.set("filter", byId("filter").value);
  if (byId("attention-only").checked) view.set("attention", "1");
  view.set("group", byId("group-by").value);
  byId("back").href = `#${view}`;
  history.replaceState(null, "", `#${view}`);
  drawSoon();
}

function loadViewFromUrl() {
  const view = new URLSearchParams(location.hash.slice(1));
  if (view.has("run")) return;
  byId("back").href = `#${view}`;
  byId("filter").value = view.get("filter") ?? "";
  byId("attention-only").checked = view.has("attention");
  if (view.has("group")) groupBy(view.get("group"));
  drawSoon();
}

const rows = new Map(); // member name -> elements of its row

function drawMembers(members) {
  const words = byId("filter").value.toLowerCase().split(/\s+/).filter(Boolean);
  const attentionOnly = byId("attention-only").checked;
  const matching = members.filter((member) => (!attentionOnly || member.status.attention) && matches(member, words));
  const ordered = matching.filter(({ status }) => status.attention).concat(matching.filter(({ status }) => !status.attention));
  const shown = ordered.slice(0, MAX_ROWS);
  const keep = new Set(shown.map(({ name }) => name));
  for (const [name, row] of rows) if (!keep.has(name)) removeRendered(rows, name, row.root);
  placeInOrder(byId("members"), shown.map(drawRow));
  setNote(byId("members-note"), membersNote(members.length, matching.length, shown.length));
}

function matches({ entry, status }, words) {
  const stateText = status.unreachable ? "unreachable" : status.unknown ? "unknown" : status.worst.text;
  if (words.length > 0) entry.search ??= searchText(entry.data);
  // A quoted word must match a whole name or label.
  const has = (word) => (/^".+"$/.test(word) ? `\n${entry.search}\n`.includes(`\n${word.slice(1, -1)}\n`) : entry.search.includes(word) || stateText.includes(word));
  return words.every(has);
}

function membersNote(total, matching, shown) {
  if (state.lastEventAt === null) return "Waiting for the controller.";
  if (total === 0) return "No clusters. Create a MemberCluster on the hub and start its agent.";
  if (matching > shown) return `${matching - shown} more not shown. Use the filter to find them.`;
  return matching < total ? `${matching} of ${plural(total, "cluster")}` : "";
}

function drawRow({ name, entry, status }) {
  let row = rows.get(name);
  if (!row) rows.set(name, (row = newRow(name)));
  if (row.entry !== entry) {
    row.entry = entry;
    fillRow(row, entry.data);
  }
  const stale = status.unreachable || status.unknown || isLost();
  setData(row.root, { stale });
  const { tone, icon, text } = status.worst;
  const toneClass = `state tone-${stale ? "neutral" : tone}`;
  if (row.state.className !== toneClass) row.state.className = toneClass;
  setText(row.state, stale ? `◌ ${status.unreachable ? "unreachable" : "unknown"}` : `${icon} ${text}`);
  setText(row.last, stale ? `last known: ${text}` : "");
  setText(row.heartbeat, heartbeatText(status));
  setTooltip(row.heartbeat, entry.heartbeatAt === null ? "" : absoluteTime(entry.heartbeatAt));
  return row.root;
}

function newRow(name) {
  const root = element("tr");
  const header = element("th");
  header.scope = "row";
  const labels = element("div", "labels");
  header.append(element("div", "name", name), labels);
  const stateText = element("div", "state");
  const last = element("div", "message");
  const messages = element("div");
  const heartbeat = element("td", "heartbeat");
  const workloads = element("td");
  const nodes = element("td", "number");
  const versions = element("td", "versions wide");
  root.append(header, group("td", "", stateText, last, messages), heartbeat, workloads, nodes, versions);
  root.dataset.member = name;
  return { root, labels, state: stateText, last, messages, heartbeat, workloads, nodes, versions };
}

function fillRow(row, data) {
  const workloads = data.workloads ?? [];
  const unique = (values) => [...new Set(values.filter(Boolean))].join(",");
  setData(row.root, {
    image: unique(workloads.flatMap((workload) => Object.values(workload.images ?? {}))),
    outcome: unique(workloads.map((workload) => workload.outcome)),
  });
  const labels = Object.entries(data.labels ?? {}).filter(([key]) => !key.startsWith("rollout.example.com/"));
  setText(row.labels, labels.map(([key, value]) => `${key}=${value}`).join("  "));
  row.messages.replaceChildren(...workloads.filter((workload) => workload.message).map((workload) => messageLine(workload, workloads.length)));
  if (data.mismatch) row.messages.prepend(element("div", "message", data.mismatch));
  if (data.problem) row.messages.prepend(element("div", "message tone-bad", `Blocked: ${data.problem}`));
  row.workloads.replaceChildren(...workloads.map((workload) => workloadLine(workload, workloads.length)));
  const known = Number.isFinite(data.nodes) && Number.isFinite(data.readyNodes);
  setText(row.nodes, known ? `${data.readyNodes} of ${data.nodes}` : "unknown");
  row.nodes.classList.toggle("tone-bad", known && data.readyNodes < data.nodes);
  setText(row.versions, [data.agentVersion && `agent ${data.agentVersion}`, data.kubernetesVersion, data.clusterID && `ID ${data.clusterID.slice(0, 8)}`].filter(Boolean).join(" · "));
  row.versions.title = data.clusterID ? `Cluster ID ${data.clusterID}` : "";
}

function messageLine(workload, total) {
  return element("div", "message", total > 1 ? `${messageOwner(workload)}: ${workload.message}` : workload.message);
}

// A workload is identified by kind, namespace and name. A set of manifests is identified by its rollout.
function messageOwner(workload) {
  return workload.objects === undefined ? workloadName(workload) : workload.rollout;
}

function workloadLine(workload, total) {
  const line = element("div", "workload");
  const outcome = outcomeOf(workload);
  for (const image of imageList(workload.images)) line.append(element("span", "image", image));
  line.append(element("span", "muted", `${workloadName(workload)}${total > 1 ? `, ${outcome.text}` : ""}`));
  if (workload.stage) line.append(element("span", "muted", `stage ${workload.stage}`));
  if (workload.rollout && total > 1) line.append(element("span", "muted", `by ${workload.rollout}`));
  return line;
}

// ---- Login and actions

// `button` is the value sent to the API, `verb` is the RBAC verb required, and `when` selects the states that offer the action.
// `text` is the description in the dialog, or a function that builds it from the rollout.
const ACTIONS = [
  { button: "Approve", verb: "approve", label: "Approve", text: approvalText,
    when: ({ waitingOn }) => waitingOn?.reason === "Approval" },
  { button: "Pause", verb: "deploy", label: "Pause", text: "Pauses the rollout. No more clusters are updated, and the step timer stops until the rollout is resumed.",
    when: ({ paused, phase }) => !paused && !FINISHED.has(phase) },
  { button: "Continue", verb: "deploy", label: "Resume", text: "Resumes the paused rollout.", when: ({ paused }) => paused },
  { button: "Abort", verb: "abort", label: "Abort", needsReason: true, text: "Aborts the run. Every updated cluster is rolled back to its previous state.",
    when: ({ phase, run }) => run > 0 && !FINISHED.has(phase) && phase !== "RollingBack" },
  { button: "Rollback", verb: "abort", label: "Roll back", needsReason: true, text: rollbackText, when: ({ rollback }) => Boolean(rollback) },
  { button: "Retry", verb: "retry", label: "Retry", needsReason: true, text: "Retries the failed update, even if the revision is quarantined.",
    when: (data) => ["RolledBack", "Failed", "Holding"].includes(data.phase) || data.counts?.failed > 0 || isDegraded(data) },
  { button: "Resume", verb: "resume", label: "Resume recovered run", needsReason: true, text: "Resumes the run that was recovered after the controller's store was lost.",
    when: ({ waitingOn }) => waitingOn?.reason === "StoreRebuilt" },
];
const UNDO = { button: "Undo", verb: "deploy", label: "Restore revision", text: "Restores this revision in the spec and starts a new run that rolls it out step by step:" };

function approvalText({ stage, step }) {
  if (!stage) return "Approves the current step, so that the rollout continues.";
  return step === 0 ? `Approves stage ${stage}, so that its clusters are updated.` : `Approves step ${step} of stage ${stage}, so that the rollout continues.`;
}

function rollbackText({ rollback: { revision, previousRevision } }) {
  const target = previousRevision ? `its previous state, and revision ${shortRevision(previousRevision)} is accepted again`
    : "its state before this rollout, and objects that the rollout created are deleted";
  return `Rolls back revision ${shortRevision(revision)} without steps or pauses, and quarantines it. Every cluster returns to ${target}. The spec is not changed.`;
}

const session = { user: null, permissions: new Map() }; // permissions: rollout name -> verbs, or "loading"

// Loads the current user, and shows the login form if the user cannot view rollouts.
async function loadSession() {
  try {
    const [me, probe] = await Promise.all([fetch("api/v1/me"), fetch("api/v1/rollouts", { method: "HEAD" })]);
    byId("login").hidden = probe.status !== 401 && probe.status !== 403;
    if (probe.status === 403) setText(byId("login-note"), "You cannot view rollouts: this requires the get verb on clusterscoperollouts.");
    session.user = me.ok ? (await me.json()).user : null;
  } catch {
    return; // The connection banner already reports this.
  }
  session.permissions.clear();
  byId("session").hidden = !session.user;
  setText(byId("user"), session.user ?? "");
  // There is no login cookie when the dashboard is opened through the kubectl plugin.
  byId("log-out").hidden = !document.cookie.includes("rollout-logged-in");
  for (const card of cards.values()) card.entry = null;
  drawSoon();
}

async function logIn(event) {
  event.preventDefault();
  const token = byId("token").value;
  byId("token").value = "";
  const response = await fetch("api/v1/login", { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ token }) });
  setText(byId("login-note"), response.ok ? "" : await response.text());
  if (response.ok) {
    await loadSession();
    connect();
  }
}

async function logOut() {
  await fetch("api/v1/login", { method: "DELETE" });
  location.reload();
}

function can(name, verb) {
  const permissions = session.permissions.get(name);
  return Array.isArray(permissions) && permissions.includes(verb);
}

// Shows the actions that apply to the current state and that the user may perform. Permissions are loaded once per rollout.
function fillButtons(line, data) {
  if (session.user && !session.permissions.has(data.name)) loadPermissions(data.name);
  const shown = ACTIONS.filter((action) => action.when(data) && can(data.name, action.verb));
  const key = shown.map((action) => action.button).join(",");
  if (line.dataset.shown === key) return;
  line.dataset.shown = key;
  line.hidden = shown.length === 0;
  line.replaceChildren(...shown.map((action) => actionButton(data, action)));
}

async function loadPermissions(name) {
  session.permissions.set(name, "loading");
  const response = await fetch(`api/v1/rollouts/${encodeURIComponent(name)}/permissions`).catch(() => null);
  session.permissions.set(name, response?.ok ? await response.json() : []);
  const card = cards.get(name);
  if (card) card.entry = null;
  drawSoon();
}

function actionButton({ name }, action) {
  const node = button(action.label, () => confirmAction(name, action), action.button === "Approve" ? "primary" : "");
  node.dataset.action = action.button;
  return node;
}

// Opens the confirmation dialog. The action is bound to the run, stage, step and revision shown now, even if the rollout advances meanwhile.
function confirmAction(name, action) {
  const data = state.rollouts.get(name)?.data ?? {};
  if (action.when && !action.when(data)) return;
  const { run = 0, stage = "", step = 0 } = data;
  const revision = action.button === "Rollback" ? data.rollback.revision : undefined;
  const dialog = byId("action-dialog");
  setText(byId("action-title"), `${action.label}: ${name}`);
  setText(byId("action-text"), typeof action.text === "function" ? action.text(data) : action.text);
  setText(byId("action-confirm"), action.label);
  setText(byId("action-note"), "");
  byId("action-reason").value = "";
  byId("action-reason").required = action.needsReason === true;
  byId("action-reason-label").hidden = action.verb === "deploy";
  byId("action-confirm").onclick = async (event) => {
    event.preventDefault();
    if (!byId("action-reason").reportValidity()) return;
    byId("action-confirm").disabled = true;
    const result = await postAction({ rollout: name, button: action.button, run, stage, step, revision, reason: byId("action-reason").value }, action.revision);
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

// ---- Periodic refresh and startup

function removeRendered(parts, name, root) {
  root.remove();
  parts.delete(name);
}

function tick() {
  const now = Date.now();
  const idleMillis = now - Math.max(state.lastEventAt ?? 0, state.openedAt);
  if (state.connection === "live" && now - state.lastEventAt > LOST_AFTER_MILLIS) markDisconnected();
  if (idleMillis > RECONNECT_AFTER_MILLIS && byId("login").hidden) connect();
  draw();
  refreshRelativeTimes();
}

byId("login").addEventListener("submit", logIn);
byId("log-out").addEventListener("click", logOut);
byId("action-cancel").addEventListener("click", () => byId("action-dialog").close());
byId("filter").addEventListener("input", saveViewToUrl);
byId("attention-only").addEventListener("change", saveViewToUrl);
byId("group-by").addEventListener("change", saveViewToUrl);
addEventListener("hashchange", loadViewFromUrl);
byId("history").addEventListener("toggle", drawHistory);
addEventListener("hashchange", showRun);
theme.addEventListener("change", drawLegend);
setInterval(tick, 1000);
loadViewFromUrl();
drawLegend();
loadSession();
connect();
draw();
showRun();
