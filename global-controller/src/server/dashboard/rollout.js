// The card at the top of a rollout's page: payload, progress, waiting reason, actions and history.

import { UNDO, actionButton, can, fillButtons, hasPipeline, onRunButton } from "./actions.js";
import {
  absoluteTime, button, byId, clock, clusterNames, duration, element, findRevision, group, link, patch, plural, podsSuffix, revisionDetails,
  revisionName, sentenceCase, setData, setNote, setText, setTooltip, withLocalTimes,
} from "./common.js";
import { fold, queryFold, waitingDetails } from "./details.js";
import { loadOlderRuns, runListItem } from "./history.js";
import { stageItems } from "./pipeline.js";
import { runLink } from "./run.js";
import { phaseBadge, waitingTitle } from "./states.js";

// The workloads beyond this number are collapsed.
const MAX_WORKLOADS = 8;
const GATE_REASONS = new Set(["GateFailed", "GateInconclusive", "GateNoData", "GateUnconfigured"]);
// By the `healthy` field of a workload.
const HEALTH = { false: { rank: 0, tone: "bad", text: "▲ Not healthy" }, true: { rank: 2, tone: "good", text: "✓ Healthy" } };
const healthOf = ({ healthy }) => HEALTH[healthy] ?? { rank: 1, tone: "neutral", text: "◌ Health unknown" };

let card = null;

// `serverOffset` is the controller's clock minus the browser's, in milliseconds.
export function drawCard(page, serverOffset) {
  const data = page.rollout;
  if (card?.data.uid !== data.uid || !card.root.isConnected) {
    card = newCard(data.name);
    byId("rollout-card").replaceChildren(card.root);
  }
  if (card.data !== data) {
    card.data = data;
    fillCard(card, data);
    patch(card.workloads, ...workloadLines(page));
  }
  fillStatus(card, data);
  fillButtons(card.buttons, data);
  const historyKey = [data.run, data.phase, data.runs.length, data.acceptedRevision, Boolean(can("deploy"))].join();
  if (card.runs.dataset.shown !== historyKey) loadHistory(data, card.runs, historyKey);
  card.stages.hidden = !hasPipeline(data);
  patch(card.stages, ...(hasPipeline(data) ? stageItems(page, Date.now() + serverOffset) : []));
  fillCountdown(card, data, serverOffset);
  fillTimes(card.times, data, Date.now() + serverOffset);
}

function objectCount(payload) {
  return payload?.objects ? plural(payload.objects.length, "object") : "";
}

function imageList(images) {
  const entries = Object.entries(images ?? {});
  return entries.map(([container, image]) => (entries.length === 1 ? image : `${container}: ${image}`));
}

function newCard(name) {
  const root = element("article", "card");
  const heading = element("h2", "", name);
  const phase = element("span");
  const payload = element("div", "payload");
  const bar = element("div", "bar");
  bar.setAttribute("role", "progressbar");
  bar.setAttribute("aria-label", "Updated clusters");
  bar.setAttribute("aria-valuemin", "0");
  const segments = ["healthy", "updating", "not-started"].map((part) => element("span", part));
  bar.append(...segments);
  const counts = element("ul", "counts");
  const stages = element("ol", "pipeline");
  stages.addEventListener("click", onRunButton);
  stages.setAttribute("aria-label", "Stages");
  const steps = element("ol", "steps");
  steps.setAttribute("aria-label", "Steps");
  const waiting = element("div", "waiting");
  const parts = { title: element("p", "waiting-title"), message: element("p", "waiting-message"), extras: element("div", "waiting-extras"), remaining: element("span"), remainingNote: element("small") };
  const countdown = element("p", "countdown");
  countdown.append(parts.remaining, parts.remainingNote);
  waiting.append(parts.title, parts.message, countdown, parts.extras);
  const gate = element("div");
  const times = element("span");
  const degraded = element("p", "tone-bad");
  const detail = element("a");
  const buttons = element("p", "buttons");
  buttons.hidden = true;
  const workloads = element("div", "workloads");
  const runs = element("ol", "runs");
  const history = group("div", "history", element("h3", "", "Releases"), runs);
  const columns = group("div", "card-columns", group("div", "", payload, bar, counts, steps), group("div", "", waiting, degraded, gate, buttons));
  root.append(group("div", "card-head", heading, phase), stages, columns, workloads, history, group("p", "card-foot", times, detail));
  root.dataset.rollout = name;
  return { buttons, workloads, runs, root, phase, payload, bar, segments, counts, stages, steps, waiting, countdown, ...parts, gate, times, detail, degraded };
}

// `key` identifies the state of the rollout, so that a late response cannot replace a newer one.
async function loadHistory(rollout, list, key) {
  const { name } = rollout;
  list.dataset.shown = key;
  try {
    const response = await fetch(`api/v1/rollouts/${encodeURIComponent(name)}/history`);
    if (!response.ok) throw new Error(`HTTP ${response.status}`);
    const { runs, payloads, acceptedRevision, quarantinedRevisions } = await response.json();
    if (list.dataset.shown !== key) return;
    const items = runs.reverse().map((run) => {
      const payload = payloads[run.revision];
      const summary = Object.values(payload?.images ?? {}).map((image) => image.split("/").at(-1)).join(", ") || objectCount(payload);
      const isAccepted = run.revision === acceptedRevision && run.outcome === "Succeeded";
      const mark = quarantinedRevisions.includes(run.revision) ? "quarantined" : isAccepted && "accepted";
      const item = runListItem({ ...run, uid: rollout.uid, mark }, summary);
      if (can("deploy") && payload && ![rollout, ...rollout.runs].some(({ revision }) => revision === run.revision)) {
        item.append(actionButton({ ...UNDO, revision: run.revision, text: `${UNDO.text} ${revisionName(run)}.` }));
      }
      return item;
    });
    const shown = new Set(runs.map(({ run }) => `${rollout.uid}/${run}`));
    const older = group("li", "", button("Older runs", () => loadOlderRuns(older, name, shown)));
    list.replaceChildren(...items, ...(runs.length < rollout.run ? [older] : []));
  } catch (error) {
    list.replaceChildren(group("li", "muted", `Failed to load the history: ${error.message} `, button("Try again", () => delete list.dataset.shown)));
  }
}

function fillCard(card, data) {
  const counts = data.counts ?? {};
  setData(card.root, { phase: data.phase ?? "", healthy: counts.healthy ?? 0, total: counts.total ?? 0, step: data.step ?? 0 });
  card.detail.hidden = !data.run;
  card.detail.href = runLink(data.uid, data.run);
  setText(card.detail, `Run ${data.run}: timeline and analysis`);
  patch(card.phase, phaseBadge(data));
  patch(card.payload, ...payloadLines(data), ...releaseLines(data));
  fillBar(card, counts, data);
  fillSteps(card.steps, data);
}

// Shows each message once: in the pipeline if it belongs to a run there, or else beside the payload.
function fillStatus(card, data) {
  const { waitingOn: waiting, gate, runs } = data;
  card.waiting.hidden = !waiting || (hasPipeline(data) && runs.some((run) => run.waitingOn.message === waiting.message));
  setText(card.title, waitingTitle(waiting));
  setNote(card.degraded, waiting && data.phase !== "Progressing" ? "" : data.degraded ?? "");
  setText(card.message, withLocalTimes(waiting?.message ?? ""));
  const rejected = data.rejectedRuns.at(-1);
  const evidence = rejected ? [link(runLink(data.uid, rejected.run), "evidence-link", `Cause and evidence of run ${rejected.run}`)] : [];
  patch(card.extras, ...(card.waiting.hidden ? [] : [...evidence, ...waitingDetails("rollout", waiting, gate)]));
  const lines = gate ? gateLines(gate, waiting) : [];
  card.gate.hidden = lines.length === 0;
  patch(card.gate, ...lines);
}

function gateLines({ message, mode, queries = [], measuredAt, warnings = [] }, waiting) {
  const isInWaitingReason = waiting?.queries || GATE_REASONS.has(waiting?.reason);
  const verdict = isInWaitingReason ? [] : [element("p", "muted", `Gate: ${message || sentenceCase(mode ?? "")}`), queryFold("gate", queries, measuredAt)];
  return [...verdict, fold("warnings", `▲ ${plural(warnings.length, "gate warning")}`, warnings.map((text) => element("p", "muted", text)))].filter(Boolean);
}

// `data.version` leads with the running version after a rollback.
function payloadLines(data) {
  const info = data.revision && findRevision(data, data.revision);
  const lines = info ? [group("p", "", element("b", "", data.version)), group("p", "muted", "Latest run: ", ...revisionDetails(info))] : [];
  if (!data.workload) return data.objects.length > 0 ? lines : [element("p", "muted", "no workload specified")];
  const { kind, namespace, name, images } = data.workload;
  return [...lines, element("p", "muted", `Requested for ${kind} ${namespace}/${name}:`), ...imageList(images).map((image) => element("p", "image", image))];
}

// Lists what the clusters run, unhealthy workloads first, and then the payload's other objects.
function workloadLines({ rollout, workloads, workloadsTruncated }) {
  const rows = workloads.toSorted((left, right) => healthOf(left).rank - healthOf(right).rank).map(workloadRow);
  const others = rollout.objects.filter((object) => !workloads.some(({ name }) => name === object)).map((object) => element("p", "image", object));
  const reporting = workloads.filter(({ name }) => name === workloads[0].name).reduce((sum, { clusters }) => sum + clusters.count, 0);
  return [
    rows.length > 0 && element("h3", "", "Workloads"),
    ...rows.slice(0, MAX_WORKLOADS),
    fold("workloads", `${rows.length - MAX_WORKLOADS} more`, rows.slice(MAX_WORKLOADS)),
    rows.length > 0 && reporting < rollout.counts?.total && element("p", "muted", "Clusters are listed only after a run has reached them and they have reported."),
    workloadsTruncated && element("p", "muted", "There are too many workloads to list them all."),
    others.length === 1 ? others[0] : fold("objects", plural(others.length, rows.length > 0 ? "other object" : "object"), others),
  ].filter(Boolean);
}

function workloadRow(workload) {
  const { name, images, ready, desired, clusters } = workload;
  const { tone, text } = healthOf(workload);
  return group("div", "workload",
    element("b", "", name),
    group("div", "", ...images.map((image) => element("p", "image", image))),
    group("p", "", element("span", `state tone-${tone}`, text), desired > 0 ? ` · ${ready} of ${plural(desired, "pod")} ready` : ""),
    element("p", "message", clusterNames(clusters)),
  );
}

function releaseLines(data) {
  const { queuedRevision, expeditedBy, rollback, strategy, analysisTemplates, policies = [], podCanaries = [] } = data;
  const pinned = ({ name, generation, outdated }) => `${name} (generation ${generation}${outdated ? ", outdated" : ""})`;
  const lines = [
    ...podCanaries.map((canary) => `Pod canary: ${canary}`),
    queuedRevision && `Revision ${revisionName(findRevision(data, queuedRevision))} is queued`,
    expeditedBy && `Expedited by ${expeditedBy}`,
    strategy && `Strategy: ${pinned(strategy)}`,
    analysisTemplates && `Analysis templates: ${analysisTemplates.map(pinned).join(", ")}`,
    ...policies.map(({ name, requirements }) => `Policy ${name}: ${withLocalTimes(requirements)}`),
    rollback?.windowEndsAt && `Rollback window of revision ${revisionName(findRevision(data, rollback.revision))} ends at ${withLocalTimes(rollback.windowEndsAt)}`,
  ];
  return lines.filter(Boolean).map((line) => element("p", "", line));
}

function fillBar(card, counts, { phase, healthySummary }) {
  const { total = 0, healthy = 0, updating = 0, notStarted = 0, unreachable = 0 } = counts;
  const { rollingBack = 0, rolledBack = 0, failed = 0, deferred = 0, skipped = 0, partial = 0 } = counts;
  const widths = [healthy, updating + rollingBack, notStarted + rolledBack + deferred];
  widths.forEach((width, index) => (card.segments[index].style.flexGrow = String(width)));
  card.bar.setAttribute("aria-valuenow", String(healthy));
  card.bar.setAttribute("aria-valuemax", String(Math.max(total, 1)));
  card.bar.setAttribute("aria-valuetext", `${healthy} of ${plural(total, "cluster")} updated, ${updating} updating`);
  // The bar measures the revision of the run, which no cluster has after a rollback.
  const isRolledBack = phase === "RolledBack";
  card.bar.hidden = isRolledBack;
  const items = isRolledBack ? [group("li", "", "Updated: ", element("b", "", healthySummary))]
    : [countItem(`${healthy} of ${total}`, "updated")];
  if (partial > 0) items.push(countItem(partial, "partially updated"));
  if (updating > 0) items.push(countItem(updating, "updating", "tone-busy"));
  if (deferred > 0) items.push(countItem(deferred, "deferred", "tone-bad"));
  if (notStarted > 0) items.push(countItem(notStarted, "not started"));
  if (rollingBack > 0) items.push(countItem(rollingBack, "rolling back", "tone-busy"));
  if (rolledBack > 0) items.push(countItem(rolledBack, "rolled back"));
  // A failed cluster is also counted in its current state.
  if (failed > 0) items.push(element("li", "tone-bad", `(after ${plural(failed, "failure")})`));
  if (skipped > 0) items.push(countItem(skipped, "skipped"));
  if (unreachable > 0) items.push(countItem(unreachable, "unreachable", "tone-bad"));
  card.counts.replaceChildren(...items);
}

function countItem(count, label, className = "") {
  return group("li", className, element("b", "", String(count)), ` ${label}`);
}

// `data.steps` holds the weight of each step of the current stage, in percent.
function fillSteps(list, data) {
  const finished = data.phase === "Succeeded";
  const items = (data.steps ?? []).map((weight, index) => {
    const number = index + 1;
    const progress = finished || number < data.step ? "done" : number === data.step ? "current" : "next";
    const item = element("li", "", `${progress === "done" ? "✓ " : ""}${number}${weight ? ` · ${weight}%${podsSuffix(data.stepPods?.[number])}` : ""}`);
    item.dataset.state = progress;
    if (progress === "current") item.setAttribute("aria-current", "step");
    if (progress === "done") item.append(element("span", "visually-hidden", "done"));
    return item;
  });
  list.hidden = items.length === 0 || hasPipeline(data);
  list.replaceChildren(...items);
}

function fillCountdown(card, data, serverOffset) {
  const until = Date.parse(data.waitingOn?.until ?? "");
  card.countdown.hidden = Number.isNaN(until);
  if (Number.isNaN(until)) return;
  const remaining = until - serverOffset - Date.now();
  setText(card.remaining, remaining > 0 ? clock(remaining) : "due");
  setText(card.remainingNote, remaining > 0 ? "remaining" : `${duration(-remaining)} ago`);
  setTooltip(card.countdown, absoluteTime(until - serverOffset));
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
