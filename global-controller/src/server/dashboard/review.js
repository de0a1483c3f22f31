// What an approver needs to know: the changes to the clusters of the stage, and how the revision has fared so far.

import { formatValue, thresholdText } from "./chart.js";
import { byId, element, findRevision, group, link, plural, relativeTime, revisionDetails, revisionName, withAttributes } from "./common.js";
import { runLink } from "./run.js";

// The normal events that are evidence. Warnings are too, except those of a gate that passed in the end.
const EVIDENCE = new Set(["GatePassed", "StageSucceeded", "StageSkipped", "Approved", "Expedited"]);
const GATE_WAITS = new Set(["GateNoData", "GateInconclusive", "SourceUnreachable"]);
const MAX_EVENTS = 10;
const MAX_MEMBERS = 5;
// The objects beyond this number are collapsed.
const MAX_EXPANDED = 5;
const LINE_CLASSES = { "+": "added", "-": "removed" };

// Fills the review in the action dialog, or hides it if `data` is null. `data` is a rollout with the fields of one run.
export function showReview(data) {
  byId("review").hidden = !data;
  byId("action-dialog").classList.toggle("wide", Boolean(data));
  if (!data) return byId("review").replaceChildren();
  const { name, uid, run, firstRun, stage, revision } = data;
  const runs = [...new Set([firstRun, run])].map((number) => `runs/${encodeURIComponent(uid)}/${number}`);
  byId("review").replaceChildren(
    group("p", "muted", ...revisionDetails(findRevision(data, revision)), " · ", link(runLink(uid, run), "", "timeline and charts")),
    section("Evidence so far", runs, (details) => evidence(details, `${revisionName(data)}: `)),
    section(stage ? `Changes in ${stage}` : "Changes", [`rollouts/${encodeURIComponent(name)}/runs/${run}/diff`], ([diffs]) => diffs.flatMap(diffGroup)),
  );
}

// Each section has its own nodes, so a late response cannot appear in the review of another run.
function section(title, paths, render) {
  const body = group("div", "review-body", element("p", "muted", "Loading…"));
  Promise.all(paths.map(fetchJson)).then(render).then(
    (nodes) => body.replaceChildren(...nodes),
    (error) => body.replaceChildren(element("p", "muted", `Not available: ${error.message}`)),
  );
  return group("section", "", element("h3", "", title), body);
}

async function fetchJson(path) {
  const response = await fetch(`api/v1/${path}`);
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

// `prefix` starts the message of an event that was emitted while other runs were in progress.
function evidence(details, prefix) {
  const events = details.flatMap(({ decisions }) => decisions).flatMap(({ at, events: all }) => all.map((event) => ({ at, ...event })));
  const lastPass = events.findLastIndex(({ reason }) => reason === "GatePassed");
  const isResolved = (reason, index) => GATE_WAITS.has(reason) && index < lastPass;
  const relevant = events.filter(({ kind, reason }, index) => (kind === "Warning" ? !isResolved(reason, index) : EVIDENCE.has(reason)));
  const items = relevant.slice(-MAX_EVENTS).map(({ at, kind, message }) => {
    const icon = kind === "Warning" ? element("span", "tone-bad", "▲ ") : element("span", "tone-good", "✓ ");
    return group("li", "", icon, `${message.replace(prefix, "")} `, group("span", "message nowrap", relativeTime(at)));
  });
  if (relevant.length > MAX_EVENTS) items.unshift(element("li", "muted", `${plural(relevant.length - MAX_EVENTS, "earlier event")} in the timeline`));
  const metrics = metricLines(details.flatMap(({ rounds }) => rounds));
  return [
    items.length > 0 ? group("ul", "", ...items) : element("p", "muted", "This revision has not passed a stage or a gate yet."),
    metrics.length > 0 ? group("ul", "message", ...metrics) : element("p", "muted", "No metrics were measured."),
  ];
}

function metricLines(rounds) {
  const points = rounds.flatMap(({ stage, metrics }) => Object.entries(metrics).map(([name, point]) => ({ label: stage ? `${stage}, ${name}` : name, ...point })));
  return [...new Set(points.map(({ label }) => label))].map((label) => {
    const own = points.filter((point) => point.label === label);
    const [values, last] = [own.flatMap(({ spread }) => spread ?? []), own.at(-1)];
    const range = [...new Set([Math.min(...values), Math.max(...values)])].map((value) => formatValue(value, last.unit)).join(" to ");
    const failed = own.filter((point) => point.failed > 0).length;
    const result = failed > 0 ? element("b", "tone-bad", `${plural(failed, "measurement")} failed`) : "no measurement failed";
    return group("li", "", `${label}: ${values.length > 0 ? `${range}${thresholdText(last)}; ` : ""}`, result);
  });
}

function diffGroup({ members, objects, note }) {
  const more = members.length > MAX_MEMBERS ? ` and ${members.length - MAX_MEMBERS} more` : "";
  const summary = objects ? `: ${objects.length > 0 ? `${plural(objects.length, "object")} to change` : "no changes"}` : "";
  const heading = group("p", "", element("b", "", `${members.slice(0, MAX_MEMBERS).join(", ")}${more}`), summary);
  const changes = (objects ?? []).map(({ object, change, text }, index) => {
    const lines = text.trimEnd().split("\n").map((line) => element("span", LINE_CLASSES[line[0]], line));
    const details = group("details", "diff", element("summary", "", `${change}: ${object}`), ...(text ? [group("pre", "", ...lines)] : []));
    return withAttributes(details, { open: index < MAX_EXPANDED });
  });
  return [heading, ...(note ? [element("p", "muted", `Note: ${note}.`)] : []), ...changes];
}
