// What an approver needs to know: the changes to the clusters of the stage, and how the revision has fared so far.

import { describeRound, formatValue, thresholdText } from "./chart.js";
import {
  byId,
  clusterNames,
  element,
  fetchJson,
  findRevision,
  group,
  link,
  localText,
  metricTitle,
  plural,
  relativeTime,
  revisionDetails,
  withAttributes,
} from "./common.js";
import { fold } from "./details.js";
import { runLink } from "./run.js";

const MAX_EVENTS = 10;
const MAX_MEMBERS = 5;
// The objects beyond this number are collapsed.
const MAX_EXPANDED = 5;
const LINE_CLASSES = { "+": "added", "-": "removed" };

// Fills the review in the action dialog, or hides it without `data`. `data` is a rollout with the fields of one run.
// Resolves once each section shows its content or an error.
export async function showReview(data) {
  byId("review").hidden = !data;
  byId("action-dialog").classList.toggle("wide", Boolean(data));
  if (!data) return byId("review").replaceChildren();
  const { name, uid, run, evidenceRuns, stage, revision } = data;
  const runs = evidenceRuns.map((number) => `runs/${encodeURIComponent(uid)}/${number}`);
  const showEvidence = (details) => [...measurements(details, data), eventList(details)];
  const sections = [
    section("Evidence so far", runs, showEvidence),
    section(
      stage ? `Changes in ${stage}` : "Changes",
      [`rollouts/${encodeURIComponent(name)}/runs/${run}/diff`],
      ([diffs]) => diffs.flatMap(diffGroup),
    ),
  ];
  byId("review").replaceChildren(
    group(
      "p",
      "muted",
      ...revisionDetails(findRevision(data, revision)),
      " · ",
      link(runLink(uid, run), "", "timeline and charts"),
    ),
    ...sections.map(({ node }) => node),
  );
  await Promise.all(sections.map(({ loaded }) => loaded));
}

// Each section has its own nodes, so a late response cannot appear in the review of another run.
function section(title, paths, render) {
  const body = group("div", "review-body", element("p", "muted", "Loading…"));
  const loaded = Promise.all(paths.map(fetchJson))
    .then(render)
    .then(
      (nodes) => body.replaceChildren(...nodes),
      (error) => body.replaceChildren(element("p", "muted", `Not available: ${error.message}`)),
    );
  return { node: group("section", "", element("h3", "", title), body), loaded };
}

function eventList(details) {
  const relevant = details.flatMap(({ review }) => review);
  const items = relevant.slice(-MAX_EVENTS).map(({ at, isWarning, text }) => {
    const icon = isWarning ? element("span", "tone-risk", "▲ ") : element("span", "tone-good", "✓ ");
    return group("li", "", icon, `${localText(text)} `, group("span", "message nowrap", relativeTime(at)));
  });
  if (relevant.length > MAX_EVENTS)
    items.unshift(element("li", "muted", `${plural(relevant.length - MAX_EVENTS, "earlier event")} in the timeline`));
  const warnings = relevant.filter(({ isWarning }) => isWarning).length;
  return fold(
    "review",
    warnings > 0 ? `Events · ▲ ${plural(warnings, "warning")}` : "Events",
    items.length > 0 ? [group("ul", "", ...items)] : [],
  );
}

// Lists the measurements of each stage up to the one to approve. A stage without any says so.
function measurements(details, { stage: next, stages, hasEntered }) {
  const rounds = details.flatMap((run) => run.rounds);
  const earlier = stages.slice(0, stages.findIndex(({ name }) => name === next) + 1).map(({ name }) => name);
  return [...new Set([...earlier, ...rounds.map(({ stage = "" }) => stage), next])].map((name) => {
    const own = rounds.filter(({ stage = "" }) => stage === name).map(({ metrics }) => metrics);
    const lines = [...new Set(own.flatMap(Object.keys))].map((metric) =>
      metricLine(metric, own.map((round) => round[metric]).filter(Boolean)),
    );
    const none = element(
      "p",
      "muted",
      name === next && !hasEntered ? "○ Not updated yet, so nothing was measured" : "○ Nothing was measured",
    );
    return withAttributes(
      group(
        "div",
        "measured",
        element("h4", "", name || "Updated clusters"),
        group("div", "", ...(lines.length > 0 ? lines : [none])),
      ),
      { "data-measured": name },
    );
  });
}

function metricLine(metric, points) {
  const [values, last] = [points.flatMap(({ spread }) => spread ?? []), points.at(-1)];
  const range =
    values.length > 0
      ? [...new Set([Math.min(...values), Math.max(...values)].map((value) => formatValue(value, last.unit)))].join(
          " to ",
        )
      : "";
  const names = [
    ...new Set(
      points.flatMap(({ members = {}, checks = [] }) => [
        ...Object.keys(members),
        ...checks.flatMap(({ member }) => member ?? []),
      ]),
    ),
  ];
  const count = Math.max(names.length, ...points.map(({ clusters }) => clusters));
  const source =
    names.length > 0
      ? `on ${clusterNames({ count, names: names.slice(0, MAX_MEMBERS) })}`
      : count > 0
        ? `no data from ${plural(count, "cluster")}`
        : "not measured by cluster";
  const failed = points.filter((point) => point.failed > 0).length;
  const { tone, text } = describeRound(last);
  return group(
    "p",
    "",
    element("span", `state tone-${tone}`, text),
    ` ${metricTitle(metric)} `,
    element("b", "", range),
    ` ${source}`,
    element("span", "message", thresholdText(last)),
    failed > 0 ? element("b", "tone-risk", ` ▲ ${plural(failed, "measurement")} failed`) : "",
  );
}

function diffGroup({ members, objects, note }) {
  const more = members.length > MAX_MEMBERS ? ` and ${members.length - MAX_MEMBERS} more` : "";
  const summary = objects
    ? `: ${objects.length > 0 ? `${plural(objects.length, "object")} to change` : "no changes"}`
    : "";
  const heading = group("p", "", element("b", "", `${members.slice(0, MAX_MEMBERS).join(", ")}${more}`), summary);
  const changes = (objects ?? []).map(({ object, change, text }, index) => {
    const lines = text
      .trimEnd()
      .split("\n")
      .map((line) => element("span", LINE_CLASSES[line[0]], line));
    const details = group(
      "details",
      "diff",
      element("summary", "", `${change}: ${object}`),
      ...(text ? [group("pre", "", ...lines)] : []),
    );
    return withAttributes(details, { open: index < MAX_EXPANDED });
  });
  return [heading, ...(note ? [element("p", "muted", `Note: ${note}.`)] : []), ...changes];
}
