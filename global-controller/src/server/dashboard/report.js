// The report on releases. The controller computes every count.

import {
  byId,
  changedLink,
  currentView,
  duration,
  element,
  fetchJson,
  group,
  patch,
  plural,
  sentenceCase,
  setText,
  withAttributes,
} from "./common.js";
import { fillSelect } from "./pages.js";
import { describeGaps } from "./run.js";

// A report reads the history of its whole period, so it is refreshed rarely.
const REFRESH_MILLIS = 60_000;
const RETRY_MILLIS = 5_000;
const DAY_SECONDS = 86_400;
const PERIOD_DAYS = [7, 30, 90, 365];
const GROUPINGS = ["rollout", "namespace"];

let request = null;

export function drawReport(isShown) {
  byId("report-section").hidden = !isShown;
  if (!isShown) {
    request = null;
    return;
  }
  const { since = String(30 * DAY_SECONDS), by = "rollout" } = currentView();
  const path = `report?${new URLSearchParams({ sinceSeconds: since, by })}`;
  if (request?.path !== path) {
    const periods = new Set([...PERIOD_DAYS.map((days) => String(days * DAY_SECONDS)), since]);
    fillSelect(
      byId("report-since"),
      [...periods].map((seconds) => [`Last ${duration(Number(seconds) * 1000)}`, seconds]),
      since,
    );
    drawGroupings(by, []);
    byId("report-region").hidden = true;
    patch(byId("report-warnings"));
    setText(byId("report-note"), "Loading…");
  } else if (Date.now() < request.refreshAt) return;
  request = { path, refreshAt: Infinity };
  load(request);
}

async function load(own) {
  try {
    const report = await fetchJson(own.path);
    if (own === request) show(report);
    own.refreshAt = Date.now() + REFRESH_MILLIS;
  } catch (error) {
    if (own === request) setText(byId("report-note"), `Failed to load the report: ${error.message}`);
    own.refreshAt = Date.now() + RETRY_MILLIS;
  }
}

const groupingTitle = (by) => (GROUPINGS.includes(by) ? sentenceCase(by) : `Label ${by}`);

function drawGroupings(by, labelKeys) {
  const groupings = new Set([...GROUPINGS, ...labelKeys, by]);
  fillSelect(
    byId("report-by"),
    [...groupings].map((one) => [groupingTitle(one), one]),
    by,
  );
}

function show(report) {
  const { by, rows, total, labelKeys, warnings } = report;
  const notes = [describeGaps(report), ...warnings].filter(Boolean);
  drawGroupings(by, labelKeys);
  setText(byId("report-group"), groupingTitle(by));
  patch(byId("report-warnings"), ...notes.map((text) => element("p", "note", `▲ ${text}`)));
  patch(byId("report-rows"), ...rows.map((row) => reportRow(row.name || "<none>", row)));
  patch(byId("report-total"), reportRow("Total", total));
  byId("report-region").hidden = rows.length === 0;
  setText(byId("report-note"), `${plural(total.releases, "release")} started in this period.`);
}

/**
 * @param {string} name
 * @param {ReleaseCounts} counts
 */
function reportRow(name, counts) {
  const places = Object.entries({ ...counts.stoppedByStage, "after success": counts.stoppedAfterSuccess })
    .filter(([, count]) => count > 0)
    .map(([place, count]) => `${place}: ${count}`);
  const median = counts.medianSecondsToProduction;
  const cells = [
    counts.releases,
    counts.succeeded,
    places.length > 0 ? `${counts.stopped} (${places.join(", ")})` : counts.stopped,
    counts.superseded,
    counts.inProgress,
    counts.likelyFalseAlarms,
    counts.likelyMisses,
    duration(counts.heldSeconds * 1000),
    median === null ? "-" : duration(median * 1000),
  ];
  return group(
    "tr",
    "",
    withAttributes(element("th", "", name), { scope: "row" }),
    ...cells.map((cell) => element("td", "", String(cell))),
  );
}

byId("report-since").addEventListener("change", () => {
  location.hash = changedLink({ since: byId("report-since").value });
});
byId("report-by").addEventListener("change", () => {
  location.hash = changedLink({ by: byId("report-by").value });
});
