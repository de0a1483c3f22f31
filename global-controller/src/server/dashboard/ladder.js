// The progress of one run: its stages and steps, the clusters in each, and the pods of a canary.

import { absoluteTime, changedLink, duration, element, group, link, plural, podsSuffix, setData, thinBar, versionOf, viewLink, withAttributes } from "./common.js";
import { STATES, iconOf, statesIn, verdictOf, versionsIn } from "./states.js";

// A workload with more pods is drawn to scale.
const MAX_PODS = 12;
// The states that need no words beside the icon of a named cluster.
const PLAIN_STATES = new Set(["updated", "updating", "pending"]);

// Returns the heading and the list of stages. `view` is the rollout as the run sees it, and `now` the controller's time.
export function ladder({ ladders, stageTotals = [] }, view, now) {
  const stages = ladders[view.run]?.stages ?? [];
  if (stages.every(({ total }) => total === 0)) return [];
  const items = stages.map(({ name, total, steps }) => {
    const running = view.stages.find((stage) => stage.name === name)?.running;
    const head = name ? stageHead(name, total, running, stageTotals.find(({ value }) => value === name)) : "";
    const item = group("li", "stage", head, group("ol", "steps", ...(total > 0 ? steps.map((step, index) => stepItem(step, steps[index - 1], view, now)) : [])));
    const positions = steps.map(({ position }) => position);
    setData(item, { stage: name, state: positions.includes("current") ? "current" : positions[0] });
    item.style.setProperty("--steps", steps.length);
    return item;
  });
  return [element("h3", "", summarize(stages, view)), group("ol", "ladder", ...items)];
}

function summarize(stages, { state, phase }) {
  const steps = stages.flatMap((stage) => stage.steps);
  const count = (name) => steps.reduce((sum, { states }) => sum + (states[name] ?? 0), 0);
  const updated = steps.reduce((sum, step) => sum + step.updated, 0);
  const total = plural(stages.reduce((sum, stage) => sum + stage.total, 0), "cluster");
  if (phase === "RolledBack") return count("rolledBack") > 0 ? `Reached ${count("rolledBack")} of ${total}, all rolled back` : "No cluster runs this release";
  if (state === "rolledBack" || phase === "Failed") return `${plural(count("rolledBack"), "cluster")} rolled back so far`;
  const isCanary = count("updating") > 0 && steps.some(({ step, position }) => step.pods && position === "current");
  return isCanary && updated === 0 ? `Canary in ${count("updating")} of ${total}` : `${updated} of ${total} updated`;
}

function stageHead(name, total, running, totals) {
  const reported = totals ? versionsIn(totals).filter(([version]) => version !== "unknown") : [];
  const versions = reported.map(([version, count]) => (count < total ? `${version} ×${count}` : version)).join(", ") || (running ? versionOf(running) : "");
  const clusters = link(changedLink({ group: "stage", value: name, state: null }), "message", plural(total, "cluster"));
  return group("h4", "", name, versions && group("span", "message", "runs ", element("span", "version", versions)), clusters);
}

function stepItem(entry, previous, view, now) {
  const { step, position } = entry;
  // A step that passed is no longer good news after a rollback, and without analysis it never was.
  const passed = view.cause || view.state === "notMeasured" || view.gate?.mode ? { ...STATES.updated, tone: "neutral" } : STATES.updated;
  const style = { done: passed, current: verdictOf(view), next: { tone: "neutral", icon: "" } }[position];
  const isSoak = previous?.step.weight === 100 && !previous.step.pods;
  const title = step.weight === 0 ? "Approval" : isSoak ? "Soak" : `${step.weight}% of clusters${podsSuffix(step.pods)}`;
  const item = group("li", `step tone-${style.tone}`,
    iconOf(style),
    group("p", "step-title", element("b", "", title), " ", waitText(entry, view, now), element("span", "visually-hidden", ` ${position}`)),
    ...clusterLines(entry, { ...STATES, updated: position === "done" ? { ...passed, text: "updated" } : { ...STATES.updated, tone: "active", icon: "●" } }),
  );
  setData(item, { position });
  return withAttributes(item, { "aria-current": position === "current" && "step" });
}

function waitText({ step, position }, { waitingOn }, now) {
  const until = Date.parse(waitingOn?.until ?? "");
  const isCounting = position === "current" && until > now && ["Pause", "Soak"].includes(waitingOn.reason);
  const pause = isCounting ? `step ends in ${duration(until - now)}` : step.pauseSeconds > 0 && `for ${duration(step.pauseSeconds * 1000)}`;
  const text = [pause, step.approval && step.weight > 0 && "approval"].filter(Boolean).join(", then ");
  return withAttributes(element("span", "message nowrap", text), { title: isCounting && absoluteTime(until) });
}

// Names the clusters of a small step. A large one has counts, and names only the clusters that stand out.
function clusterLines({ clusters, states, total }, styles) {
  if (total === clusters.length) return clusters.map((cluster) => clusterLine(cluster, styles));
  const named = clusters.filter(({ state, pods }, index) => (pods.length > 0 && index === 0) || !(PLAIN_STATES.has(state) || states[state] > clusters.length));
  const counts = statesIn(states).filter((state) => states[state] > named.filter((cluster) => cluster.state === state).length).map((state) =>
    link(changedLink({ state, value: null }), `cluster tone-${styles[state].tone}`, iconOf(styles[state]), `${states[state]} ${styles[state].text}`));
  return [thinBar(states, total), ...counts, ...named.map((cluster) => clusterLine(cluster, styles))];
}

function clusterLine({ name, state, pods }, styles) {
  const { tone, text } = styles[state];
  const label = element("b", PLAIN_STATES.has(state) ? "visually-hidden" : "", ` ${text}`);
  const line = withAttributes(link(viewLink({ cluster: name }), `cluster tone-${tone}`, iconOf(styles[state]), name, label), { title: text, "data-state": state });
  return group("div", "", line, ...pods.map(podRow));
}

function podRow({ workload, updated, old }) {
  const scale = Math.min(1, MAX_PODS / (Math.max(updated, 0) + Math.max(old, 0)));
  const draw = (count, kind) => [...Array.from({ length: Math.ceil(count * scale) }, () => element("i", kind)), element("span", "", `${count} ${kind} `)];
  return withAttributes(group("p", "pods", ...draw(updated, "new"), ...draw(old, "old")), { title: `Pods of ${workload}` });
}
