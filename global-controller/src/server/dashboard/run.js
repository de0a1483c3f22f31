// The run page: a run's timeline, analysis charts and events. The URL identifies the run by rollout UID and run number, so
// links keep working after the rollout is deleted.

import { drawCharts, stepLabel } from "./chart.js";
import {
  absoluteTime,
  byId,
  duration,
  element,
  group,
  localText,
  patch,
  plural,
  podsSuffix,
  relativeTime,
  revisionDetails,
  sentenceCase,
  setNote,
  setText,
  timeElement,
  versionOf,
  viewLink,
} from "./common.js";
import { fold, queryFold, snippet } from "./details.js";
import { STATES } from "./states.js";

// Poll interval while the run is in progress or in its rollback window.
const POLL_MILLIS = 5_000;
// Maximum number of failed pods shown.
const MAX_PODS = 20;

// By the `style` of a segment of the timeline.
const SEGMENTS = {
  Updating: { tone: "active", text: "updating" },
  Pausing: { tone: "neutral", text: "pause" },
  AwaitingApproval: { tone: "person", text: "waiting for approval" },
  Soaking: { tone: "neutral", text: "soak" },
  RollingBack: { tone: "bad", text: "rolling back" },
  Paused: { tone: "neutral", text: "paused by a user" },
  Held: { tone: "person", text: "on hold" },
};
// The history does not say whether a success was measured, so it is not green.
export const OUTCOME_TONES = {
  Succeeded: "active",
  RollingBack: "bad",
  RolledBack: "bad",
  Failed: "person",
  Aborted: "bad",
  Superseded: "neutral",
  Reverted: "neutral",
  Abandoned: "neutral",
};
// The icons and tones of the events about clusters that fall behind. The run continues, so none of them is an error.
const DELAY_EVENTS = {
  MemberPostponed: STATES.postponed,
  MemberRetryPlanned: STATES.awaitingRetry,
  MemberRetryStarted: STATES.retrying,
  MemberRetryPassed: STATES.updated,
};

let timer = null;
// The URL fragment and the response that the page currently shows.
let rendered = { hash: null, json: null };

export const runLink = (uid, run) => `#run=${encodeURIComponent(uid)}/${run}`;

function runFromUrl() {
  const match = /^#run=([^/]+)\/(\d+)$/.exec(location.hash);
  return match && { uid: decodeURIComponent(match[1]), run: Number(match[2]) };
}

// Shows the run in the URL, or the overview if the URL has none.
export async function showRun() {
  clearTimeout(timer);
  const selected = runFromUrl();
  byId("run").hidden = !selected;
  byId("overview").hidden = Boolean(selected);
  if (!selected) {
    rendered = { hash: null, json: null };
    return;
  }
  const { hash } = location;
  if (rendered.hash !== hash) {
    // Hide the previous run while this one loads.
    byId("run-details").hidden = true;
    rendered = { hash, json: null };
  }
  let keepPolling = true;
  try {
    const response = await fetch(`api/v1/runs/${encodeURIComponent(selected.uid)}/${selected.run}`);
    if (location.hash !== hash) return;
    // A run that was deleted from the history does not reappear.
    keepPolling = response.status !== 404;
    // A run that the user may no longer see is removed. After other failures, it stays below the error.
    if ([401, 403, 404].includes(response.status)) byId("run-details").hidden = true;
    if (!response.ok) throw new Error(response.status === 401 ? "login required" : await response.text());
    const details = await response.json();
    keepPolling = !details.isFinal;
    byId("run-details").hidden = false;
    const json = JSON.stringify(details);
    if (rendered.json !== json) {
      rendered = { hash, json, details };
      draw(details);
    }
    setNote(byId("run-note"), "");
  } catch (error) {
    if (location.hash !== hash) return;
    setNote(byId("run-note"), `Failed to load the run: ${error.message}`);
  }
  if (keepPolling) timer = setTimeout(showRun, POLL_MILLIS);
}

function draw(details) {
  const started = Date.parse(details.startedAt);
  const finished = details.endedAt;
  const end = finished ?? Math.max(Date.now(), details.decisions.at(-1)?.at ?? 0);
  setText(byId("run-heading"), `${details.rollout} ${versionOf(details)}, run ${details.run}`);
  byId("back").href = viewLink({ rollout: details.rollout });
  setText(byId("back"), `Rollout ${details.rollout}`);
  const outcome = details.outcome ?? (details.isRollingBack ? "RollingBack" : "InProgress");
  byId("run-outcome").className = `phase tone-${OUTCOME_TONES[outcome] ?? "active"}`;
  setText(byId("run-outcome"), sentenceCase(outcome));
  byId("run").dataset.outcome = outcome;
  const took = finished ? `, took ${duration(finished - started)}` : "";
  const clusters = details.members ? `, ${plural(details.members, "cluster")}` : "";
  const expedited = details.expeditedBy ? `, expedited by ${details.expeditedBy}` : "";
  const rolledBack = details.rolledBackBy ? `, rolled back by ${details.rolledBackBy}` : "";
  byId("run-summary").replaceChildren(
    "Started ",
    relativeTime(started),
    `${took}${clusters}${expedited}${rolledBack} · `,
    ...revisionDetails(details),
  );
  setText(byId("run-reason"), localText(details.reasonText));
  byId("run-payload").replaceChildren(...(details.payload ?? []).map((line) => element("p", "image", line)));
  setText(byId("run-trace"), details.traceId ? `Trace ${details.traceId}` : "");
  setText(byId("run-gaps"), describeGaps(details));
  drawEvidence();
  drawTimeline(details.timeline, started, end);
  const run = { ...details, version: versionOf(details) };
  byId("run-charts-note").hidden = drawCharts(byId("run-charts"), run) > 0;
  drawEvents(details, started);
}

// Shows the failed pods, and the queries of each metric's last failure. Also called when the stream delivers the Prometheus URLs.
export function drawEvidence() {
  const { decisions = [], rounds = [] } = rendered.details ?? {};
  const points = rounds.flatMap(({ at, metrics }) =>
    Object.entries(metrics).map(([name, point]) => ({ at, name, ...point })),
  );
  const ofChecks = points.flatMap(({ name, checks = [] }) =>
    checks.filter(({ evidence }) => evidence).map(({ member, evidence }) => [`${member}, check ${name}`, evidence]),
  );
  const ofEvents = decisions.flatMap(({ events }) => events).flatMap(({ evidence = {} }) => Object.entries(evidence));
  const pods = [...new Map([...ofEvents, ...ofChecks])]
    .slice(0, MAX_PODS)
    .map(([cluster, evidence]) => podEvidence(cluster, evidence));
  const failures = new Map(points.filter(({ queries }) => queries).map((point) => [point.name, point]));
  const metrics = [...failures.values()].map(({ name, queries, at }) =>
    group(
      "div",
      "",
      element("b", "", name),
      ` failed a measurement at ${absoluteTime(at)}`,
      queryFold(`metric ${name}`, queries, at),
    ),
  );
  const nodes = [pods[0], fold("pods", plural(pods.length - 1, "more pod"), pods.slice(1)), ...metrics].filter(Boolean);
  byId("run-evidence").hidden = nodes.length === 0;
  patch(byId("run-evidence"), element("h2", "", "Failure evidence"), ...nodes);
}

function podEvidence(
  cluster,
  { namespace, pod, container, exitCode, reason, events = [], logLines, terminationMessage },
) {
  const hasExited = exitCode !== undefined;
  const noLogs = logLines
    ? "The log is empty or could not be read."
    : "Logs were not saved. To keep the last lines, set failures.logLines in the rollout-member chart.";
  return group(
    "div",
    "pod",
    group("p", "", element("b", "", `Pod ${namespace}/${pod}`), ` on cluster ${cluster}`),
    element(
      "p",
      "tone-bad",
      [container && `Container ${container}`, reason, hasExited && `exit code ${exitCode}`].filter(Boolean).join(" · "),
    ),
    ...events.map((event) => element("p", "", `▲ ${event}`)),
    element("p", "", terminationMessage && `Termination message: ${terminationMessage}`),
    logLines?.length ? snippet(logLines.join("\n")) : element("p", "muted", hasExited ? noLogs : ""),
  );
}

// Explains which parts of the history are missing from a response. Returns an empty string if none are.
export function describeGaps({ missingFiles, unreadableRecords, deletedUntil, deletionReason }) {
  const parts = [];
  if (missingFiles)
    parts.push(`The history may be incomplete: this replica is still fetching ${plural(missingFiles, "file")}.`);
  if (unreadableRecords) parts.push(`${plural(unreadableRecords, "record")} of the history cannot be read.`);
  if (deletedUntil)
    parts.push(`History before ${absoluteTime(Date.parse(deletedUntil))} was deleted because ${deletionReason}.`);
  return parts.join(" ");
}

function drawTimeline(segments, started, end) {
  const total = Math.max(1, end - started);
  byId("run-timeline").replaceChildren(
    ...segments.map((segment) => {
      const { stage, step, pods, phase, style, hold } = segment;
      const from = Math.max(segment.from, started);
      const to = segment.to ?? end;
      const { tone } = SEGMENTS[style];
      const text = [SEGMENTS[style].text, hold].filter(Boolean).join(": ");
      const label = `${stepLabel(stage, step)}${pods ? ` (pod canary${podsSuffix(pods)})` : ""}`;
      const item = group(
        "li",
        `tone-${tone}`,
        element("small", "", label),
        element("span", "", `${text} · ${duration(to - from)}`),
      );
      item.title = `${absoluteTime(from)} to ${absoluteTime(to)}`;
      // Proportional to the duration, with a minimum that keeps short segments visible.
      item.style.flexGrow = String(Math.max(4, (100 * (to - from)) / total));
      item.dataset.phase = phase;
      return item;
    }),
  );
  byId("run-timeline").hidden = segments.length === 0;
}

// Lists the events. Consecutive warnings with the same reason are collapsed under the first.
function drawEvents({ decisions }, started) {
  const entries = [];
  for (const event of decisions.flatMap(({ at, by, events }) => events.map((one) => ({ at, by, ...one })))) {
    if (event.kind === "Warning" && event.reason === entries.at(-1)?.reason) entries.at(-1).repeats.push(event);
    else entries.push({ ...event, repeats: [] });
  }
  const timeOf = ({ at, by }) => {
    const time = timeElement(at, `+${duration(at - started)}`);
    time.title += `, recorded by ${by}`;
    return time;
  };
  patch(
    byId("run-events"),
    ...entries.map((entry, index) => {
      const { kind, reason, role, repeats } = entry;
      const message = localText(entry.text);
      const usual = kind === "Warning" ? STATES.atRisk : { icon: "·" };
      const { tone, icon: usualIcon } = DELAY_EVENTS[reason] ?? usual;
      const icon = role === "userAction" ? "☻" : usualIcon;
      const title = sentenceCase(reason);
      const text = role === "repeatedCause" ? [fold(`event ${index}`, title, [message])] : [message];
      const more = fold(
        `repeats ${index}`,
        `${repeats.length} more`,
        repeats.map((one) => group("p", "", timeOf(one), ` ${localText(one.text)}`)),
      );
      const item = group(
        "li",
        "",
        timeOf(entry),
        element("span", `tone-${tone ?? "neutral"}`, icon),
        group("div", "", ...text, more),
      );
      item.dataset.reason = reason;
      return item;
    }),
  );
}
