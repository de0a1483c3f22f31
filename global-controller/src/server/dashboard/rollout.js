// The card at the top of a rollout's page: payload, progress, waiting reason, actions and history.

import { UNDO, actionButton, can, fillButtons, hasPipeline, onRunButton } from "./actions.js";
import {
  absoluteTime, button, byId, clock, duration, element, findRevision, group, patch, plural, podsSuffix, revisionDetails, revisionName, sentenceCase,
  setData, setNote, setText, setTooltip, withLocalTimes,
} from "./common.js";
import { loadOlderRuns, runListItem } from "./history.js";
import { stageItems } from "./pipeline.js";
import { runLink } from "./run.js";
import { phaseBadge, waitingTitle } from "./states.js";

// Maximum number of payload objects listed on a rollout card.
const MAX_OBJECTS = 10;
const MAX_OBJECTS_BELOW_PIPELINE = 3;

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
  }
  fillButtons(card.buttons, data);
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
  bar.setAttribute("aria-label", "Healthy clusters");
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
  const parts = { title: element("p", "waiting-title"), message: element("p", "waiting-message"), remaining: element("span"), remainingNote: element("small") };
  const countdown = element("p", "countdown");
  countdown.append(parts.remaining, parts.remainingNote);
  waiting.append(parts.title, parts.message, countdown);
  const gate = element("p", "muted");
  const times = element("span");
  const degraded = element("p", "tone-bad");
  const detail = element("a");
  const buttons = element("p", "buttons");
  buttons.hidden = true;
  const history = element("details", "history");
  const runs = element("ol", "runs");
  history.append(element("summary", "", "History"), runs);
  history.addEventListener("toggle", () => history.open && loadHistory(name, runs));
  const columns = group("div", "card-columns", group("div", "", payload, bar, counts, steps), group("div", "", waiting, degraded, gate, buttons));
  root.append(group("div", "card-head", heading, phase), stages, columns, history, group("p", "card-foot", times, detail));
  root.dataset.rollout = name;
  return { buttons, history, runs, root, phase, payload, bar, segments, counts, stages, steps, waiting, countdown, ...parts, gate, times, detail, degraded };
}

async function loadHistory(name, list) {
  try {
    const response = await fetch(`api/v1/rollouts/${encodeURIComponent(name)}/history`);
    if (!response.ok) throw new Error(`HTTP ${response.status}`);
    const { runs, payloads } = await response.json();
    const rollout = card.data;
    const items = runs.reverse().map((run) => {
      const payload = payloads[run.revision];
      const summary = imageList(payload?.images).join(", ") || objectCount(payload);
      const item = runListItem({ ...run, uid: rollout.uid }, summary);
      if (can("deploy") && payload && ![rollout, ...rollout.runs].some(({ revision }) => revision === run.revision)) {
        item.append(" ", actionButton({ ...UNDO, revision: run.revision, text: `${UNDO.text} ${revisionName(run)}.` }));
      }
      return item;
    });
    const shown = new Set(runs.map(({ run }) => `${rollout.uid}/${run}`));
    const older = group("li", "", button("Older runs", () => loadOlderRuns(older, name, shown)));
    list.replaceChildren(...items, older);
  } catch (error) {
    list.replaceChildren(element("li", "muted", `Failed to load the history: ${error.message}`));
  }
}

function fillCard(card, data) {
  const historyKey = `${data.run} ${data.phase} ${data.runs.length}`;
  if (card.history.open && card.history.dataset.shown !== historyKey) loadHistory(data.name, card.runs);
  card.history.dataset.shown = historyKey;
  const counts = data.counts ?? {};
  setData(card.root, { phase: data.phase ?? "", healthy: counts.healthy ?? 0, total: counts.total ?? 0, step: data.step ?? 0 });
  card.detail.hidden = !data.run;
  card.detail.href = runLink(data.uid, data.run);
  setText(card.detail, `Run ${data.run}: timeline and analysis`);
  patch(card.phase, phaseBadge(data));
  patch(card.payload, ...payloadLines(data), ...releaseLines(data));
  fillBar(card, counts, data);
  fillSteps(card.steps, data);
  const waiting = data.waitingOn;
  card.waiting.hidden = !waiting || (hasPipeline(data) && data.runs.some((run) => run.waitingOn.message === waiting.message));
  setText(card.title, waitingTitle(waiting));
  setNote(card.degraded, waiting && data.phase !== "Progressing" ? "" : data.degraded ?? "");
  setText(card.message, withLocalTimes(waiting?.message ?? ""));
  card.gate.hidden = !data.gate;
  setText(card.gate, data.gate ? [`Gate: ${data.gate.message || sentenceCase(data.gate.mode)}`, ...(data.gate.warnings ?? [])].join(" · Warning: ") : "");
}

function payloadLines(data) {
  const info = data.revision && findRevision(data, data.revision);
  const version = [hasPipeline(data) ? "Latest: " : "", element("b", "", info?.version), info?.version ? " · " : ""];
  const lines = info ? [group("p", "", ...version, group("span", "muted", ...revisionDetails(info)))] : [];
  if (data.objects?.length) {
    const limit = hasPipeline(data) ? MAX_OBJECTS_BELOW_PIPELINE : MAX_OBJECTS;
    for (const object of data.objects.slice(0, limit)) lines.push(element("p", "image", object));
    const more = data.objects.length - limit;
    if (more > 0) lines.push(element("p", "muted", `and ${more} more`));
    return lines;
  }
  if (!data.workload) return [element("p", "muted", "no workload specified")];
  const { kind, namespace, name } = data.workload;
  lines.push(element("p", "muted", `${kind} ${namespace}/${name}`));
  for (const image of imageList(data.workload.images)) lines.push(element("p", "image", image));
  return lines;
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
  const { total = 0, assigned = 0, healthy = 0, updating = 0, notStarted = 0, unreachable = 0 } = counts;
  const { rollingBack = 0, rolledBack = 0, failed = 0, deferred = 0, skipped = 0, partial = 0 } = counts;
  const widths = [healthy, updating + rollingBack, notStarted + rolledBack + deferred];
  widths.forEach((width, index) => (card.segments[index].style.flexGrow = String(width)));
  card.bar.setAttribute("aria-valuenow", String(healthy));
  card.bar.setAttribute("aria-valuemax", String(Math.max(total, 1)));
  card.bar.setAttribute("aria-valuetext", `${healthy} of ${plural(total, "cluster")} healthy, ${updating} updating`);
  // The bar measures the revision of the run, which no cluster has after a rollback.
  const isRolledBack = phase === "RolledBack";
  card.bar.hidden = isRolledBack;
  const items = isRolledBack ? [group("li", "", "Healthy: ", element("b", "", healthySummary))]
    : [countItem(`${healthy} of ${total}`, "healthy"), countItem(assigned, "assigned")];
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
