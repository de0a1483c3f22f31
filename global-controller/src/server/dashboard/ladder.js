// The progress of one run: its stages and steps, the clusters in each, and the pods of a canary.

import {
  absoluteTime,
  changedLink,
  duration,
  element,
  group,
  link,
  plural,
  podsSuffix,
  setData,
  thinBar,
  versionOf,
  viewLink,
  withAttributes,
} from "./common.js";
import { iconOf, STATES, statesIn, VERDICT_STYLES, versionsIn } from "./states.js";

// A workload with more pods is drawn to scale.
const MAX_PODS = 12;
// The states that need no words beside the icon of a named cluster.
const PLAIN_STATES = new Set(["updated", "updating", "pending"]);

/**
 * Returns the heading and the list of stages.
 * @param {RunView} view
 * @param {number} now The controller's time.
 */
export function ladder(view, now, { rollout, stageTotals = [] }) {
  if (!view.ladder) return [];
  const items = view.ladder.stages.map(({ name, total, position, steps }) => {
    const running = rollout.stages.find((stage) => stage.name === name)?.running;
    const head = name
      ? stageHead(
          name,
          total,
          running,
          stageTotals.find(({ value }) => value === name),
        )
      : "";
    const item = group(
      "li",
      "stage",
      head,
      group("ol", "steps", ...(total > 0 ? steps.map((step) => stepItem(step, view, now)) : [])),
    );
    setData(item, { stage: name, state: position });
    item.style.setProperty("--steps", String(steps.length));
    return item;
  });
  return [element("h3", "", view.ladder.summary), group("ol", "ladder", ...items)];
}

function stageHead(name, total, running, totals) {
  const reported = totals ? versionsIn(totals).filter(([version]) => version !== "unknown") : [];
  const versions =
    reported.map(([version, count]) => (count < total ? `${version} ×${count}` : version)).join(", ") ||
    (running ? versionOf(running) : "");
  const clusters = link(changedLink({ group: "stage", value: name, state: null }), "message", plural(total, "cluster"));
  return group(
    "h4",
    "",
    name,
    versions && group("span", "message", "runs ", element("span", "version", versions)),
    clusters,
  );
}

/**
 * @param {LadderStep} entry
 * @param {RunView} view
 * @param {number} now
 */
function stepItem(entry, view, now) {
  const { step, kind, position, bypass } = entry;
  const passed = view.arePassesGood && !bypass ? STATES.updated : { ...STATES.updated, tone: "neutral" };
  const done = bypass === "skipped" ? { tone: "neutral", icon: "–" } : passed;
  const style = { done, current: VERDICT_STYLES[view.verdict.style], next: { tone: "neutral", icon: "" } }[position];
  const title = { approval: "Approval", soak: "Soak", update: `${step.weight}% of clusters${podsSuffix(step.pods)}` }[
    kind
  ];
  const item = group(
    "li",
    `step tone-${style.tone}`,
    iconOf(style),
    group(
      "p",
      "step-title",
      element("b", "", title),
      " ",
      waitText(entry, view, now),
      element("span", "visually-hidden", ` ${position}`),
    ),
    ...clusterLines(entry, {
      ...STATES,
      updated: position === "done" ? { ...passed, text: "updated" } : { ...STATES.updated, tone: "active", icon: "●" },
    }),
  );
  setData(item, { position });
  return withAttributes(item, { "aria-current": position === "current" && "step" });
}

/**
 * @param {LadderStep} entry
 * @param {RunView} view
 * @param {number} now
 */
function waitText({ step, kind, position, bypass }, { stepEndsAt }, now) {
  if (bypass === "skipped") return element("span", "message nowrap", "skipped");
  const until = Date.parse(stepEndsAt ?? "");
  const isCounting = position === "current" && until > now;
  const pause = isCounting
    ? `step ends in ${duration(until - now)}`
    : step.pauseSeconds > 0 && (bypass ?? `for ${duration(step.pauseSeconds * 1000)}`);
  const text = [pause, step.approval && kind !== "approval" && "approval"].filter(Boolean).join(", then ");
  return withAttributes(element("span", "message nowrap", text), { title: isCounting && absoluteTime(until) });
}

// Names the clusters of a small step. A large one has counts, and names only the clusters that stand out.
function clusterLines({ clusters, states, total }, styles) {
  if (total === clusters.length) return clusters.map((cluster) => clusterLine(cluster, styles));
  const named = clusters.filter(
    ({ state, pods }, index) =>
      (pods.length > 0 && index === 0) || !(PLAIN_STATES.has(state) || states[state] > clusters.length),
  );
  const counts = statesIn(states)
    .filter((state) => states[state] > named.filter((cluster) => cluster.state === state).length)
    .map((state) =>
      link(
        changedLink({ state, value: null }),
        `cluster tone-${styles[state].tone}`,
        iconOf(styles[state]),
        `${states[state]} ${styles[state].text}`,
      ),
    );
  return [thinBar(states, total), ...counts, ...named.map((cluster) => clusterLine(cluster, styles))];
}

function clusterLine({ name, state, pods }, styles) {
  const { tone, text } = styles[state];
  const label = element("b", PLAIN_STATES.has(state) ? "visually-hidden" : "", ` ${text}`);
  const line = withAttributes(
    link(viewLink({ cluster: name }), `cluster tone-${tone}`, iconOf(styles[state]), name, label),
    { title: text, "data-state": state },
  );
  return group("div", "", line, ...pods.map(podRow));
}

function podRow({ workload, updated, old }) {
  const scale = Math.min(1, MAX_PODS / (Math.max(updated, 0) + Math.max(old, 0)));
  const draw = (count, kind) => [
    ...Array.from({ length: Math.ceil(count * scale) }, () => element("i", kind)),
    element("span", "", `${count} ${kind} `),
  ];
  return withAttributes(group("p", "pods", ...draw(updated, "new"), ...draw(old, "old")), {
    title: `Pods of ${workload}`,
  });
}
