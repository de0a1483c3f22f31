// The paginated run history, of one rollout or of all rollouts including deleted ones.

import { byId, button, element, group, relativeTime, sentenceCase, setNote, versionOf } from "./common.js";
import { describeGaps, runLink } from "./run.js";

async function fetchPage(rollout, before) {
  const query = new URLSearchParams({ limit: "50", ...(rollout && { rollout }), ...(before && { before }) });
  const response = await fetch(`api/v1/runs?${query}`);
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

// Creates a list item with a link to the run, a summary of its payload, and its outcome.
export function runListItem(run, summary, rollout = "") {
  const link = element("a", "", `${rollout} ${versionOf(run)}, run ${run.run}`.trim());
  link.href = runLink(run.uid, run.run);
  const item = group("li", "", link, `${summary && ` · ${summary}`} · ${sentenceCase(run.outcome ?? "InProgress")}`);
  if (run.finishedAt) item.append(" ", relativeTime(Date.parse(run.finishedAt)));
  if (run.reason) item.append(`: ${run.reason}`);
  if (run.strategy) item.append(` (strategy ${run.strategy})`);
  if (run.expeditedBy) item.append(` (expedited by ${run.expeditedBy})`);
  return item;
}

// Replaces `placeholder` with a page of runs, followed by a button for the next page if there is one. Skips the runs in
// `shown`, a set of "uid/run" keys. Returns the page, or null if the request failed.
async function loadPage(placeholder, rollout, before, shown) {
  try {
    const page = await fetchPage(rollout, before);
    const items = page.runs.filter(({ uid, run }) => !shown?.has(`${uid}/${run}`))
      .map((run) => runListItem(run, (run.payload ?? []).join(", "), rollout ? "" : run.rollout));
    const more = page.next && group("li", "", button("Older runs", () => loadPage(more, rollout, page.next, shown)));
    if (items.length === 0 && !more) items.push(element("li", "muted", "No older runs."));
    placeholder.replaceWith(...items, ...(more ? [more] : []));
    return page;
  } catch (error) {
    const retry = button("Try again", () => loadPage(placeholder, rollout, before, shown));
    placeholder.replaceChildren(element("span", "muted", `Failed to load the history: ${error.message} `), retry);
    return null;
  }
}

export const loadOlderRuns = (placeholder, rollout, shown) => loadPage(placeholder, rollout, null, shown);

export async function drawHistory() {
  if (!byId("history").open) return;
  const placeholder = element("li", "muted", "Loading…");
  byId("history-runs").replaceChildren(placeholder);
  const page = await loadPage(placeholder, null, null);
  setNote(byId("history-note"), describeGaps(page ?? {}));
}
