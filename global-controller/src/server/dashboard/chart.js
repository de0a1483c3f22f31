// Analysis charts: a metric's values on the updated members, its baseline, its thresholds and the control group. Each chart has a
// caption and a table with the same data, for screen readers. A Job or web check has no values, so its results are listed instead.

import { absoluteTime, color, element, group, plural, sentenceCase, setText, theme, timeOfDay } from "./common.js";

const HEIGHT = 180;
// Maximum number of members listed per row of the table.
const MAX_MEMBERS = 10;
// Maximum number of check results listed above the table.
const MAX_CHECKS = 5;
const VERDICT_TONES = { Pass: "good", Fail: "bad" };

// Runs longer than this get dates on the time axis, because a time of day could be ambiguous.
const LONG_RUN_MILLIS = 20 * 60 * 60 * 1000;

const panels = new Map(); // metric name -> its elements, chart and data

export function formatValue(number, unit) {
  if (number === null || number === undefined) return "";
  // Truncate instead of rounding, so that a value just below a threshold is not shown as equal to it.
  if (unit === "Ratio") return `${Math.floor(number * 1e4 + 1e-6) / 100}%`;
  if (unit === "Seconds") return number < 1 ? `${formatValue(number * 1000)} ms` : `${formatValue(number)} s`;
  return String(Number(number.toPrecision(4)));
}

export function thresholdText({ atLeast, atMost, baseline, unit }) {
  const parts = [];
  if (atLeast !== undefined) parts.push(`minimum ${formatValue(atLeast, unit)}`);
  if (atMost !== undefined) parts.push(`maximum ${formatValue(atMost, unit)}`);
  if (baseline !== undefined) parts.push(`baseline ${formatValue(baseline, unit)}`);
  return parts.map((part) => `, ${part}`).join("");
}

// Draws one chart per metric and returns their number. `steps` holds the start time and label of each step, and `span` the
// start and end of the run. Existing panels are updated in place, so that an expanded table stays expanded.
export function drawCharts(parent, rounds, steps, span) {
  const names = [...new Set(rounds.flatMap((round) => Object.keys(round.metrics)))];
  for (const [name, panel] of panels) {
    if (names.includes(name)) continue;
    panel.chart?.destroy();
    panel.root.remove();
    panels.delete(name);
  }
  for (const name of names) {
    if (!panels.has(name)) panels.set(name, newPanel(name));
    const panel = panels.get(name);
    panel.points = rounds.filter((round) => round.metrics[name]).map((round) => ({ at: round.at, ...round.metrics[name] }));
    Object.assign(panel, { steps, span });
    if (!panel.root.isConnected) parent.append(panel.root);
  }
  // A chart's width depends on the number of panels, so draw only after all of them are attached.
  panels.forEach(fillPanel);
  return names.length;
}

function newPanel(name) {
  const caption = element("figcaption");
  const plot = element("div", "plot");
  plot.setAttribute("role", "img");
  const details = element("details");
  details.append(element("summary", "", "Show table"));
  const checks = element("ul", "checks");
  const panel = { name, caption, plot, checks, details, chart: null, root: group("figure", "chart", caption, plot, checks, details) };
  panel.root.dataset.metric = name;
  details.addEventListener("toggle", () => fillTable(panel));
  return panel;
}

const describeCheck = ({ member, detail }) => (member ? `${member}: ${detail}` : detail);

// Lists the failures, and then the latest other result of each member.
function fillChecks({ name, points, caption, checks }) {
  const total = (field) => points.reduce((sum, point) => sum + point[field], 0);
  setText(caption, `${name}: ${total("passed")} passed, ${total("failed")} failed, ${total("unknown")} inconclusive.`);
  const rank = ({ verdict }) => ({ Fail: 0, Pass: 2 })[verdict] ?? 1;
  const latest = new Map(points.flatMap((point) => point.checks ?? []).map((check) => [`${check.member} ${check.verdict === "Fail"}`, check]));
  const results = [...latest.values()].sort((left, right) => rank(left) - rank(right)).slice(0, MAX_CHECKS);
  checks.replaceChildren(...results.map((check) => {
    const verdict = element("b", `tone-${VERDICT_TONES[check.verdict] ?? "neutral"}`, sentenceCase(check.verdict));
    return group("li", "", verdict, ` ${describeCheck(check)}`);
  }));
}

function fillPanel(panel) {
  const { name, points } = panel;
  const last = points.at(-1);
  const failed = points.filter((point) => point.failed > 0).length;
  const control = last.control === undefined ? "" : `, control group ${formatValue(last.control, last.unit)}`;
  const latest = `${last.spread ? `latest ${formatValue(last.spread[1], last.unit)}` : "no data in the latest measurement"}${thresholdText(last)}${control}`;
  setText(panel.caption, `${name}: ${latest}. ${plural(points.length, "measurement")}${failed ? `, ${failed} failed` : ""}.`);
  panel.plot.setAttribute("aria-label", panel.caption.textContent);
  panel.plot.hidden = points.every((point) => point.checks);
  panel.checks.hidden = !panel.plot.hidden;
  if (panel.plot.hidden) fillChecks(panel);
  fillTable(panel);
  draw(panel);
}

function fillTable({ name, details, points }) {
  details.querySelector(".scroll")?.remove();
  if (details.open) details.append(table(name, points));
}

function draw(panel) {
  const { plot, points, steps, span } = panel;
  panel.chart?.destroy();
  panel.chart = null;
  // The run page is hidden, or the metric has no values.
  if (plot.clientWidth === 0) return;
  const { unit } = points[0];
  const column = (read, [first, last] = [null, null]) => [first, ...points.map((point) => read(point) ?? null), last];
  // Threshold lines span the whole run, however few measurements there are.
  const threshold = (read) => column(read, [read(points[0]) ?? null, read(points.at(-1)) ?? null]);
  const measured = (index) => column((point) => point.spread?.[index]);
  const series = [{ value: (_, at) => (at ? timeOfDay(at * 1000) : "") }];
  const data = [[span[0], ...points.map((point) => point.at), span[1]].map((at) => at / 1000)];
  const add = (label, values, options) => {
    if (values.every((entry) => entry === null)) return;
    series.push({ label, class: `series-${label.replace(" ", "-")}`, value: (_, number) => formatValue(number, unit), points: { show: points.length < 40 }, ...options });
    data.push(values);
  };
  const [accent, muted, bad] = [color("accent"), color("muted"), color("bad")];
  // `spread` is [lowest, median, highest]. The band is omitted if all members have the same value.
  if (points.some((point) => point.spread && point.spread[0] !== point.spread[2])) {
    add("highest", measured(2), { stroke: accent, width: 0.5, points: { show: false } });
    add("lowest", measured(0), { stroke: accent, width: 0.5, points: { show: false } });
  }
  const bands = series.length === 3 ? [{ series: [1, 2], fill: `${accent}33` }] : [];
  add(series.length === 3 ? "median" : "measured", measured(1), { stroke: accent, width: 2 });
  add("baseline", threshold(({ baseline }) => baseline), { stroke: muted, width: 1.5, points: { show: false } });
  const worst = ({ failed, spread, atLeast }) => (failed > 0 ? spread?.[spread[0] < atLeast ? 0 : 2] : null);
  add("failed", column(worst), { stroke: bad, paths: () => null, points: { show: true, size: 10, fill: bad } });
  add("control group", column(({ control }) => control), { stroke: muted, width: 2, dash: [8, 4] });
  add("minimum", threshold(({ atLeast }) => atLeast), { stroke: bad, width: 1.5, dash: [3, 3], points: { show: false } });
  add("maximum", threshold(({ atMost }) => atMost), { stroke: bad, width: 1.5, dash: [8, 4], points: { show: false } });
  const isLongRun = span[1] - span[0] > LONG_RUN_MILLIS;
  const formatTick = (seconds) => (isLongRun ? absoluteTime(seconds * 1000).slice(0, -3) : timeOfDay(seconds * 1000));
  const axis = { stroke: muted, grid: { stroke: color("line"), width: 1 }, ticks: { stroke: color("line") } };
  panel.chart = new uPlot({
    width: plot.clientWidth,
    height: HEIGHT,
    series,
    bands,
    // style.css draws a different marker for each series.
    legend: { markers: { width: 0 } },
    scales: { y: { range: paddedRange } },
    axes: [
      { ...axis, values: (_, ticks) => ticks.map(formatTick), space: isLongRun ? 130 : 70 },
      { ...axis, size: 70, values: (_, ticks) => ticks.map((tick) => formatValue(tick, unit)) },
    ],
    hooks: { draw: [(chart) => markSteps(chart, steps, muted)] },
  }, data, plot);
}

// Pads the value range by 10%, even if all values are equal.
function paddedRange(_, low, high) {
  if (low === null || high === null) return [0, 1];
  const padding = (high - low || Math.abs(high) || 1) * 0.1;
  return [low - padding, high + padding];
}

function markSteps(chart, steps, stroke) {
  const { ctx: context, bbox: box } = chart;
  context.save();
  context.strokeStyle = stroke;
  context.fillStyle = stroke;
  context.textAlign = "left";
  let [line, freeFrom] = [0, -Infinity];
  for (const { at, label } of steps) {
    const x = Math.round(chart.valToPos(at / 1000, "x", true));
    if (x < box.left || x > box.left + box.width) continue;
    context.setLineDash([2, 3]);
    context.beginPath();
    context.moveTo(x, box.top);
    context.lineTo(x, box.top + box.height);
    context.stroke();
    // Stack overlapping labels from the bottom up, because healthy values are usually near the top.
    line = x < freeFrom ? (line + 1) % 4 : 0;
    freeFrom = x + context.measureText(label).width + 8;
    context.fillText(label, Math.min(x + 4, box.left + box.width - context.measureText(label).width), box.top + box.height - (20 + 14 * line) * devicePixelRatio);
  }
  context.restore();
}

function table(name, points) {
  const values = points.every((point) => point.checks) ? [] : ["Lowest", "Median", "Highest"];
  const head = ["Time", "Passed", "Failed", "Unknown", ...values, "Clusters"];
  const cells = (tag, texts) => group("tr", "", ...texts.map((text) => element(tag, "", String(text))));
  const listMembers = ({ members = {}, unit, atLeast, atMost }) => {
    // Worst first: the furthest beyond a threshold, or else the closest to one.
    const margin = (number) => (atMost === undefined ? number : Math.min(atMost - number, number - (atLeast ?? -Infinity)));
    const all = Object.entries(members).sort(([, left], [, right]) => margin(left) - margin(right));
    const listed = all.slice(0, MAX_MEMBERS).map(([member, number]) => `${member} ${formatValue(number, unit)}`);
    return listed.join(", ") + (all.length > MAX_MEMBERS ? `, and ${all.length - MAX_MEMBERS} more` : "");
  };
  const rows = points.map((point) => cells("td", [
    absoluteTime(point.at), point.passed, point.failed, point.unknown,
    ...values.map((_, index) => formatValue(point.spread?.[index], point.unit)),
    point.checks?.map(describeCheck).join("; ") ?? listMembers(point),
  ]));
  const node = group("table", "", element("caption", "visually-hidden", `Measurements of ${name}`), group("thead", "", cells("th", head)), group("tbody", "", ...rows));
  const scroll = group("div", "scroll", node);
  // Makes the table scrollable by keyboard.
  scroll.tabIndex = 0;
  scroll.setAttribute("role", "region");
  scroll.setAttribute("aria-label", `Measurements of ${name}`);
  return scroll;
}

export const redraw = () => [...panels.values()].forEach(draw);
theme.addEventListener("change", redraw);
let resizeTimer = null;
addEventListener("resize", () => {
  clearTimeout(resizeTimer);
  resizeTimer = setTimeout(redraw, 200);
});
