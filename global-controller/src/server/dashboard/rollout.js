// A rollout's page. It answers three questions about one run: Is it going well? How far is it? What must I do?

import { actionButtons, actionNotes, can, confirmRestore } from "./actions.js";
import { drawCharts } from "./chart.js";
import {
  button,
  byId,
  changedLink,
  clusterNames,
  currentView,
  element,
  fetchJson,
  findRevision,
  group,
  link,
  localText,
  localTime,
  patch,
  plural,
  revisionDetails,
  revisionName,
  setData,
  setNote,
  versionOf,
  withAttributes,
} from "./common.js";
import { fold } from "./details.js";
import { loadOlderRuns, runListItem } from "./history.js";
import { ladder } from "./ladder.js";
import { runLink } from "./run.js";
import { verdictBadge } from "./states.js";
import { verdictBanner } from "./verdict.js";

// The workloads beyond this number are collapsed.
const MAX_WORKLOADS = 8;
// By the `healthy` field of a workload.
const HEALTH = {
  false: { rank: 0, tone: "risk", text: "▲ Not healthy" },
  true: { rank: 2, tone: "active", text: "✓ Healthy" },
};
const healthOf = ({ healthy }) => HEALTH[healthy] ?? { rank: 1, tone: "neutral", text: "◌ Health unknown" };
// The time between requests for each kind of chart data.
const REFRESH_MILLIS = { measurements: 3_000, "old-version": 8_000 };
// The delay before a failed request for the history is repeated.
const RETRY_MILLIS = 3_000;
// The charts no longer change this long after the end of a run.
const SETTLED_AFTER_MILLIS = 11 * 60_000;

// The chart data of the run on the page, by kind.
let charts = { key: null };

// `now` is the controller's time in milliseconds.
export function drawRollout(page, now) {
  const { rollout } = page;
  /** @type {RunView[]} */
  const views = page.runViews;
  const view =
    views.find(({ run }) => String(run) === currentView().focus) ?? views.find(({ run }) => run === page.defaultRun);
  const buttons = actionButtons(page, view);
  drawEvidence(rollout, view, now);
  const { banner, primary } = verdictBanner(view, buttons, runLink(rollout.uid, view.run));
  const tab = (one) =>
    withAttributes(
      link(changedLink({ focus: one.run }), "chip", element("b", "", one.version), " ", verdictBadge(one)),
      { "aria-current": one.run === view.run },
    );
  const queued = rollout.queuedRevision
    ? element("span", "chip", `${versionOf(findRevision(rollout, rollout.queuedRevision))} is queued`)
    : "";
  const others = buttons.filter((one) => one !== primary);
  // The rollout's version says what the clusters run, such as "v1 (v2 rolled back)".
  const version = view.run === rollout.run || view.hasFailed ? (rollout.version ?? "") : view.version;
  patch(
    byId("rollout-head"),
    group("h2", "", rollout.name, " ", element("span", "muted", version)),
    group("div", "chips", ...(views.length > 1 ? views.toReversed().map(tab) : []), queued),
    group("div", "menu", fold("actions", "Actions", others.length > 0 ? [group("div", "", ...others)] : [])),
  );
  patch(byId("action-notes"), ...actionNotes(page));
  patch(byId("verdict"), banner);
  patch(byId("progress"), ...ladder(view, now, page));
  const details = [
    ...payloadLines(rollout, findRevision(rollout, view.revision ?? "")),
    ...releaseLines(page),
    ...workloadLines(page),
  ];
  patch(byId("rollout-details"), ...details);
  byId("rollout-run").hidden = !view.run;
  byId("rollout-run").href = runLink(rollout.uid, view.run);
  byId("rollout-clusters").href = changedLink({ sort: "state", state: null, value: null, search: null });
  setData(byId("rollout"), {
    name: rollout.name,
    run: rollout.run,
    phase: rollout.phase ?? "",
    healthy: rollout.counts.healthy,
    total: rollout.counts.total,
  });
  const historyKey = [
    rollout.uid,
    rollout.run,
    rollout.phase,
    rollout.runs.length,
    rollout.acceptedRevision,
    Boolean(can("deploy")),
  ].join();
  if (byId("releases").dataset.shown !== historyKey) loadHistory(rollout, byId("releases"), historyKey);
}

/**
 * @param {{uid: string, name: string, finishedAt: string | null}} rollout
 * @param {RunView} view
 * @param {number} now
 */
function drawEvidence({ uid, name, finishedAt }, view, now) {
  const { run, phase, version } = view;
  const { isLive, emptyNote } = view.charts;
  if (charts.key !== `${uid}/${run}`) charts = { key: `${uid}/${run}`, measurements: {}, "old-version": {} };
  const isSettled = !isLive && now - Date.parse(finishedAt) > SETTLED_AFTER_MILLIS;
  for (const [kind, interval] of Object.entries(REFRESH_MILLIS)) {
    const entry = charts[kind];
    const finalState = isSettled && `${phase} ${finishedAt}`;
    if (!run || Date.now() < entry.refreshAt || (finalState && entry.finalState === finalState)) continue;
    entry.refreshAt = Infinity;
    fetchJson(`rollouts/${encodeURIComponent(name)}/runs/${run}/charts/${kind}`)
      .then(
        (data) => ({ data, finalState, error: null }),
        (error) => ({ error }),
      )
      .then((result) => {
        Object.assign(entry, result, { refreshAt: Date.now() + interval });
        dispatchEvent(new Event("chartdata"));
      });
  }
  const { data, error } = charts.measurements;
  const ranges = isLive || data?.rounds.length > 0 ? charts["old-version"].data : undefined;
  const count = drawCharts(byId("rollout-charts"), { ...data, ...view.charts, ranges, version });
  setNote(
    byId("rollout-charts-note"),
    error ? `The charts are not current: ${error.message}` : count === 0 && data ? emptyNote : "",
  );
}

function objectCount(payload) {
  return payload?.objects ? plural(payload.objects.length, "object") : "";
}

function imageList(images) {
  const entries = Object.entries(images ?? {});
  return entries.map(([container, image]) => (entries.length === 1 ? image : `${container}: ${image}`));
}

// `key` identifies the state of the rollout, so that a late response cannot replace a newer one.
async function loadHistory(rollout, list, key) {
  const { name } = rollout;
  if (!list.dataset.shown?.startsWith(rollout.uid)) list.replaceChildren();
  list.dataset.shown = key;
  try {
    /** @type {HistoryPage} */
    const { runs, payloads } = await fetchJson(`rollouts/${encodeURIComponent(name)}/history`);
    if (list.dataset.shown !== key) return;
    const items = runs.reverse().map((run) => {
      const payload = payloads[run.revision];
      const summary =
        Object.values(payload?.images ?? {})
          .map((image) => image.split("/").at(-1))
          .join(", ") || objectCount(payload);
      const item = runListItem({ ...run, uid: rollout.uid }, summary);
      if (can("deploy") && run.isRestorable)
        item.append(button("Restore revision", () => confirmRestore(name, run.revision)));
      return item;
    });
    const shown = new Set(runs.map(({ run }) => `${rollout.uid}/${run}`));
    const older = group(
      "li",
      "",
      button("Older runs", () => loadOlderRuns(older, name, shown)),
    );
    list.replaceChildren(...items, ...(runs.length < rollout.run ? [older] : []));
  } catch (error) {
    if (list.dataset.shown !== key) return;
    list.replaceChildren(element("li", "muted", `Failed to load the history. Retrying: ${error.message}`));
    // The next redraw loads it again, and keeps this message until then.
    setTimeout(() => list.dataset.shown === key && setData(list, { shown: rollout.uid }), RETRY_MILLIS);
  }
}

function payloadLines(data, info) {
  const lines = info.revision ? [group("p", "muted", `${versionOf(info)}: `, ...revisionDetails(info))] : [];
  if (!data.workload) return data.objects.length > 0 ? lines : [element("p", "muted", "no workload specified")];
  const { kind, namespace, name, images } = data.workload;
  return [
    ...lines,
    element("p", "muted", `Requested for ${kind} ${namespace}/${name}:`),
    ...imageList(images).map((image) => element("p", "image", image)),
  ];
}

// Lists what the clusters run, unhealthy workloads first, and then the payload's other objects.
function workloadLines({ rollout, workloads, workloadsTruncated }) {
  const rows = workloads.toSorted((left, right) => healthOf(left).rank - healthOf(right).rank).map(workloadRow);
  const others = rollout.objects
    .filter((object) => !workloads.some(({ name }) => name === object))
    .map((object) => element("p", "image", object));
  const reporting = workloads
    .filter(({ name }) => name === workloads[0].name)
    .reduce((sum, { clusters }) => sum + clusters.count, 0);
  return [
    ...rows.slice(0, MAX_WORKLOADS),
    fold("workloads", `${rows.length - MAX_WORKLOADS} more`, rows.slice(MAX_WORKLOADS)),
    rows.length > 0 &&
      reporting < rollout.counts?.total &&
      element("p", "muted", "Clusters are listed only after a run has reached them and they have reported."),
    workloadsTruncated && element("p", "muted", "There are too many workloads to list them all."),
    others.length === 1
      ? others[0]
      : fold("objects", plural(others.length, rows.length > 0 ? "other object" : "object"), others),
  ].filter(Boolean);
}

function workloadRow(workload) {
  const { name, version, images, ready, desired, clusters } = workload;
  const { tone, text } = healthOf(workload);
  return group(
    "div",
    "workload",
    element("b", "", name),
    group("div", "", ...images.map((image) => element("p", "image", image))),
    group(
      "p",
      "",
      element("span", `state tone-${tone}`, text),
      desired > 0 ? ` · ${ready} of ${plural(desired, "pod")} ready` : "",
    ),
    element("p", "message", version ? `${version} · ${clusterNames(clusters)}` : clusterNames(clusters)),
  );
}

function releaseLines({ rollout: data, policyTexts }) {
  const { expeditedBy, rollback, strategy, analysisTemplates, podCanaries = [] } = data;
  const pinned = ({ name, generation, outdated }) =>
    `${name} (generation ${generation}${outdated ? ", outdated" : ""})`;
  const lines = [
    ...podCanaries.map((canary) => `Pod canary: ${canary}`),
    expeditedBy && `Expedited by ${expeditedBy}`,
    strategy && `Strategy: ${pinned(strategy)}`,
    analysisTemplates && `Analysis templates: ${analysisTemplates.map(pinned).join(", ")}`,
    ...policyTexts.map(localText),
    rollback?.windowEndsAt &&
      `Rollback window of revision ${revisionName(findRevision(data, rollback.revision))} ends at ${localTime(Date.parse(rollback.windowEndsAt))}`,
  ];
  return lines.filter(Boolean).map((line) => element("p", "", line));
}
