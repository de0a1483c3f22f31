// The paginated run history, of one rollout or of all rollouts including deleted ones.

import {
  button,
  byId,
  element,
  fetchJson,
  group,
  link,
  patch,
  relativeTime,
  sentenceCase,
  setNote,
  versionOf,
  withAttributes,
} from "./common.js";
import { describeGaps, OUTCOME_TONES, runLink } from "./run.js";

// The delay before a failed request is repeated.
const RETRY_MILLIS = 3_000;

function fetchPage(rollout, before) {
  const query = new URLSearchParams({ limit: "50", ...(rollout && { rollout }), ...(before && { before }) });
  return fetchJson(`runs?${query}`);
}

// Creates an entry of the release timeline. `run.mark` is the state of the run's revision, such as "quarantined".
export function runListItem(run, summary, rollout = "") {
  const notes = [
    summary,
    run.reason,
    run.strategy && `Strategy ${run.strategy}`,
    run.expeditedBy && `Expedited by ${run.expeditedBy}`,
  ];
  return group(
    "li",
    `release tone-${OUTCOME_TONES[run.outcome] ?? "active"}`,
    link(runLink(run.uid, run.run), "name", `${rollout} ${versionOf(run)}`.trim()),
    element("p", "", [sentenceCase(run.outcome ?? "InProgress"), run.mark].filter(Boolean).join(", ")),
    group("p", "message", `Run ${run.run} · `, relativeTime(Date.parse(run.finishedAt ?? run.startedAt))),
    ...notes.filter(Boolean).map((text) => withAttributes(element("p", "message clamp", text), { title: text })),
  );
}

// Replaces `placeholder` with a page of runs, followed by a button for the next page if there is one. Skips the runs in
// `shown`, a set of "uid/run" keys. Tries again until it succeeds or the placeholder is removed.
async function loadPage(placeholder, rollout, before, shown) {
  try {
    const page = await fetchPage(rollout, before);
    if (!placeholder.isConnected) return;
    if (!rollout) setNote(byId("history-note"), describeGaps(page));
    const items = page.runs
      .filter(({ uid, run }) => !shown?.has(`${uid}/${run}`))
      .map((run) => runListItem(run, (run.payload ?? []).join(", "), rollout ? "" : run.rollout));
    const more =
      page.next &&
      group(
        "li",
        "",
        button("Older runs", () => loadPage(more, rollout, page.next, shown)),
      );
    if (items.length === 0 && !more) items.push(element("li", "muted", "No older runs."));
    placeholder.replaceWith(...items, ...(more ? [more] : []));
  } catch (error) {
    placeholder.replaceChildren(element("span", "muted", `Failed to load the history. Retrying: ${error.message}`));
    setTimeout(() => placeholder.isConnected && loadPage(placeholder, rollout, before, shown), RETRY_MILLIS);
  }
}

export const loadOlderRuns = (placeholder, rollout, shown) => loadPage(placeholder, rollout, null, shown);

// Loads the history of all rollouts when it comes into view, and drops it when it leaves, as after a denial.
export function drawHistory() {
  const list = byId("history-runs");
  if (byId("history").hidden || !byId("history").open) {
    patch(list);
    setNote(byId("history-note"), "");
  } else if (!list.hasChildNodes()) {
    loadPage(list.appendChild(element("li", "muted", "Loading…")), null, null);
  }
}
