// The pipeline of a rollout: its stages in order, each with its version, its health and the runs that are in it or wait for it.

import { runButtons } from "./actions.js";
import {
  absoluteTime, changedLink, duration, element, findRevision, group, link, plural, podsSuffix, revisionDetails, sentenceCase, setData, thinBar,
  versionOf, withAttributes, withLocalTimes,
} from "./common.js";
import { waitingDetails } from "./details.js";
import { runLink } from "./run.js";
import { STATES, describeStates, versionsIn, waitingTitle } from "./states.js";

// The waiting reasons whose message says no more than their title and the countdown.
const SELF_EXPLANATORY = new Set(["Approval", "Pause", "Soak", "Decision"]);
// The `state` of a stage, with its entry in STATES.
const STAGE_STATES = { failed: "attention", current: "updating", done: "updated", next: "pending" };

// Returns one list item per stage. `now` is the controller's time in milliseconds.
export function stageItems({ rollout, stageTotals = [] }, now) {
  const stages = [...rollout.stages];
  // An earlier run can be in a stage that the latest run lacks, and `canary` has one unnamed stage.
  for (const { stage: name = "" } of rollout.runs) if (!stages.some((stage) => stage.name === name)) stages.push({ name });
  return stages.map((stage, index) => {
    const isHere = (run) => (run.stage ?? "") === stage.name;
    const [runs, rejected] = [rollout.runs.filter(isHere), rollout.rejectedRuns.filter(isHere)];
    const totals = stageTotals.find(({ value }) => value === stage.name);
    const isCurrent = runs.some(({ hasEntered }) => hasEntered);
    const hasFailed = totals?.states.attention > 0 || (!isCurrent && rejected.length > 0);
    const state = hasFailed ? "failed" : isCurrent ? "current" : stage.running ? "done" : "next";
    const queued = index === 0 && rollout.queuedRevision && findRevision(rollout, rollout.queuedRevision);
    const item = group("li", "stage",
      stageHead(stage, state),
      ...stageBody(rollout, stage, totals),
      ...runs.map((run) => runBox(rollout, run, now)),
      ...rejected.map((run) => rejectedBox(rollout, run)),
      ...(queued ? [group("div", "run entry", element("p", "run-title", `Next: ${versionOf(queued)}`), element("p", "message", "Queued"))] : []),
    );
    setData(item, { stage: stage.name, state });
    return item;
  });
}

function stageHead({ name, total }, state) {
  const { tone, icon } = STATES[STAGE_STATES[state]];
  const heading = group("h3", "", withAttributes(element("span", `tone-${tone}`, `${icon} `), { "aria-hidden": "true" }), name || "All clusters");
  const clusters = total === undefined ? "" : link(changedLink({ group: "stage", value: name, state: null }), "", plural(total, "cluster"));
  return group("div", "card-head", heading, clusters);
}

function stageBody(rollout, { running, total, phase }, totals) {
  const { attention, unreachable, unknown } = totals?.states ?? {};
  const problems = describeStates({ attention, unreachable, unknown });
  const warning = problems ? [element("p", attention ? "tone-bad" : "muted", problems)] : [];
  if (!running) {
    const reported = totals?.versions.some(([version]) => version) ? versionsIn(totals).map(([version]) => version).join(", ") : "";
    const note = phase === "Skipped" ? "Skipped" : total === undefined ? "" : "Not updated by this rollout yet";
    return [element("p", "version muted", reported || (total === undefined ? "" : "–")), element("p", "message", note), ...warning];
  }
  const others = totals ? versionsIn(totals).filter(([version]) => version !== versionOf(running) && version !== "unknown") : [];
  const remainder = running.healthy < total ? others.map(([version, count]) => ` · ${count} on ${version}`).join("") : "";
  return [
    element("p", "version", versionOf(running)),
    group("p", "message", ...revisionDetails(findRevision(rollout, running.revision))),
    thinBar({ updated: running.healthy, updating: totals?.states.updating, attention }, total),
    element("p", "message", `${running.healthy} of ${total} healthy${remainder}`),
    ...warning,
  ];
}

function runBox(rollout, run, now) {
  const { waitingOn, hasEntered, step, steps } = run;
  const position = steps.length > 1 ? `Step ${step} of ${steps.length} (${steps[step - 1]}%${podsSuffix(run.stepPods?.[step])})` : "";
  const name = link(runLink(rollout.uid, run.run), "", versionOf(run));
  const lines = [group("p", "run-title", ...(hasEntered ? ["Rolling out ", name] : ["Next: ", name]))];
  lines.push(group("p", "message", ...(hasEntered ? [position] : revisionDetails(findRevision(rollout, run.revision)))));
  lines.push(element("p", "", waitingTitle(waitingOn)));
  const until = Date.parse(waitingOn.until ?? "");
  if (until > now) lines.push(withAttributes(element("p", "time-left", `${timeLeft(until - now)} left`), { title: absoluteTime(until) }));
  if (!SELF_EXPLANATORY.has(waitingOn.reason)) lines.push(element("p", "message", withLocalTimes(waitingOn.message)), ...waitingDetails(`run ${run.run}`, waitingOn, rollout.gate));
  const box = group("div", hasEntered ? "run" : "run entry", ...lines, group("p", "buttons", ...runButtons(rollout, run)));
  setData(box, { run: run.run, reason: waitingOn.reason });
  return box;
}

// A soak can take days, so whole days are too coarse.
function timeLeft(millis) {
  const hours = Math.floor(millis / 3_600_000);
  return hours >= 48 ? `${Math.floor(hours / 24)}d${hours % 24}h` : duration(millis);
}

function rejectedBox(rollout, { run, revision, phase, cause }) {
  const name = link(runLink(rollout.uid, run), "", versionOf(findRevision(rollout, revision)));
  const title = group("p", "run-title tone-bad", `${sentenceCase(phase)}: `, name);
  // The rollout's own waiting reason gives the cause of its rolled-back revision.
  const isShown = run === rollout.run && ["Quarantined", "RetryRequired"].includes(rollout.waitingOn?.reason);
  return group("div", "run rejected", title, element("p", "message", isShown ? "" : cause));
}
