// Analysis charts: the new version against the old one and the limit, with the latest value in large type. Each chart has a table with
// the same data, for screen readers. A Job or web check has no values, so its results are listed instead.

import {
  absoluteTime,
  color,
  element,
  group,
  metricTitle,
  patch,
  plural,
  relativeTime,
  sentenceCase,
  setData,
  theme,
  timeOfDay,
} from "./common.js";

// The least time that is shown before a run and after its rollback. A longer run gets a third of its own length.
const MIN_MARGIN_SECONDS = 150;
// A stage whose last measurement is this much older than that of another is no longer being measured.
const CURRENT_MILLIS = 120_000;
// Two points are not connected if they are this many times further apart than usual. One late measurement is no gap.
const GAP_FACTOR = 2.5;
// uPlot's mode for `join` that extends a gap over the times that only other lines have.
const NULL_EXPAND = 2;
// By the `reason` of a mark. Any other mark has its own `label`, or is labeled with its step.
const MARK_LABELS = { RollbackStarted: "rollback", MemberRetryPlanned: "cluster failed" };
// Maximum number of members listed per row of the table.
const MAX_MEMBERS = 10;
// Maximum number of clusters that a caption names as earlier at risk.
const MAX_DIPS = 3;
// Maximum number of check results listed above the table.
const MAX_CHECKS = 5;
const VERDICT_TONES = { Pass: "good", Fail: "risk" };

// Runs longer than this get dates on the time axis, because a time of day could be ambiguous.
const LONG_RUN_MILLIS = 20 * 60 * 60 * 1000;

const panels = new Map(); // metric name -> its elements, chart and data
let drawn = []; // the arguments of the last drawing

export function formatValue(number, unit) {
  if (number === null || number === undefined) return "";
  // Truncate instead of rounding, so that a value just below a threshold is not shown as equal to it.
  if (unit === "Ratio") return `${Math.floor(number * 1e4 + 1e-6) / 100}%`;
  if (unit === "Seconds") return number < 1 ? `${formatValue(number * 1000)} ms` : `${formatValue(number)} s`;
  return String(Number(number.toPrecision(number < 100 ? 3 : 4)));
}

export function thresholdText({ atLeast, atMost, baseline, unit }) {
  const parts = [];
  if (atLeast !== undefined) parts.push(`minimum ${formatValue(atLeast, unit)}`);
  if (atMost !== undefined) parts.push(`maximum ${formatValue(atMost, unit)}`);
  if (baseline !== undefined) parts.push(`baseline ${formatValue(baseline, unit)}`);
  return parts.map((part) => `, ${part}`).join("");
}

// Step 0 is the approval before a stage.
export function stepLabel(stage, step) {
  if (!stage) return `step ${step}`;
  return step === 0 ? stage : `${stage}, step ${step}`;
}

// Draws one chart per metric and returns their number. `run` has the `rounds` and `marks` of a run, its `version`, and may have
// `ranges` of the old version. Existing panels are updated in place, so that an expanded table stays expanded.
export function drawCharts(parent, run) {
  const inputs = [parent, parent.clientWidth, ...Object.values(run)];
  if (inputs.length === drawn.length && inputs.every((input, index) => input === drawn[index])) return panels.size;
  drawn = inputs;
  const { rounds = [], marks = [], ranges = [] } = run;
  const names = [
    ...new Set([...rounds.flatMap((round) => Object.keys(round.metrics)), ...ranges.map(({ metric }) => metric)]),
  ];
  const rank = (name) => ["mean-duration", "success-rate"].findIndex((builtIn) => name.endsWith(builtIn));
  names.sort((left, right) => rank(right) - rank(left));
  for (const [name, panel] of panels) {
    if (names.includes(name)) continue;
    panel.chart?.destroy();
    panel.root.remove();
    panels.delete(name);
  }
  names.forEach((name, index) => {
    if (!panels.has(name)) panels.set(name, newPanel(name));
    const points = rounds
      .filter(({ metrics }) => metrics[name])
      .map(({ at, stage, metrics }) => ({ at, stage, ...metrics[name] }));
    const { root } = Object.assign(panels.get(name), {
      run,
      points,
      marks,
      ranges: ranges.filter(({ metric }) => metric === name),
    });
    if (parent.children[index] !== root) parent.insertBefore(root, parent.children[index] ?? null);
  });
  // A chart's width depends on the number of panels, so draw only after all of them are attached.
  panels.forEach(fillPanel);
  return names.length;
}

function newPanel(name) {
  const caption = element("figcaption");
  const plot = element("div", "plot");
  plot.setAttribute("role", "img");
  const details = element("details");
  const checks = element("ul", "checks");
  const panel = {
    name,
    caption,
    plot,
    checks,
    details,
    points: [],
    chart: null,
    root: group("figure", "chart", caption, plot, checks, details),
  };
  panel.root.dataset.metric = name;
  details.addEventListener("toggle", () => fillTable(panel));
  return panel;
}

const describeCheck = ({ member, detail }) => (member ? `${member}: ${detail}` : detail);

// Lists the failures, and then the latest other result of each member.
function fillChecks({ points, checks }) {
  const rank = ({ verdict }) => ({ Fail: 0, Pass: 2 })[verdict] ?? 1;
  const latest = new Map(
    points
      .flatMap((point) => point.checks ?? [])
      .map((check) => [`${check.member} ${check.verdict === "Fail"}`, check]),
  );
  const results = [...latest.values()].sort((left, right) => rank(left) - rank(right)).slice(0, MAX_CHECKS);
  checks.replaceChildren(
    ...results.map((check) => {
      const verdict = element("b", `tone-${VERDICT_TONES[check.verdict] ?? "neutral"}`, sentenceCase(check.verdict));
      return group("li", "", verdict, ` ${describeCheck(check)}`);
    }),
  );
}

const worstValue = ({ members, worst, spread }) => members?.[worst?.[0]] ?? spread?.[0];
const byStage = (points) =>
  [...new Set(points.map(({ stage }) => stage))].map((name) => points.filter(({ stage }) => stage === name));

// Returns the latest measurement of a stage that is at risk, or else of the furthest stage.
function currentPoint(points) {
  const latest = byStage(points)
    .map((own) => own.at(-1))
    .filter(({ at }) => points.at(-1).at - at < CURRENT_MILLIS);
  return latest.findLast(({ atRisk }) => atRisk > 0) ?? latest.at(-1) ?? {};
}

function describeSlowdown(point) {
  const { unit, spread, baseline } = point;
  return unit === "Seconds" && spread && baseline
    ? `${Number((worstValue(point) / baseline).toPrecision(2))}× slower`
    : "";
}

/**
 * Returns the tone and the text for the server's finding on one round of a metric.
 * @param {Partial<RunView["charts"]>} run
 */
export function describeRound(point, run = {}, isBlind = false) {
  const { finding, failed } = point;
  const slowdown = describeSlowdown(point);
  if (failed > 0 && run.isRolledBack) return { tone: "bad", text: `✕ ${slowdown || "Failed"}` };
  if (finding === "belowLimit") return { tone: "risk", text: `▲ ${slowdown || "Below the limit"}` };
  if (finding === "atRisk") return { tone: "risk", text: `▲ ${slowdown || "At risk"}` };
  if (isBlind) return { tone: "risk", text: "▲ Data is missing" };
  if (!finding) return { tone: "neutral", text: "○ Not measured yet" };
  if (finding === "noData") return { tone: "neutral", text: "○ No data" };
  if (finding === "undecided") return { tone: "active", text: "◔ Undecided" };
  if (run.retried) return { tone: "active", text: "✓ Other clusters pass" };
  return { tone: run.isRolledBack ? "active" : "good", text: "✓ Passing" };
}

// Returns the value of the metric that puts a run at risk, such as "200 ms, 10× slower". Empty until its chart has that value.
export function describeFinding(metric) {
  const { point, tone, unit } = panels.get(metric) ?? {};
  return tone === "risk"
    ? [formatValue(worstValue(point), unit), describeSlowdown(point)].filter(Boolean).join(", ")
    : "";
}

function fillPanel(panel) {
  const { name, points, ranges, run, root } = panel;
  const point = currentPoint(points);
  const { tone, text } = describeRound(point, run, name === run.blindMetric);
  const unit = point.unit ?? ranges[0]?.unit;
  Object.assign(panel, { point, tone, unit });
  const figure = (className, value, label) =>
    group("p", className, element("b", "", formatValue(value, unit) || "–"), " ", element("span", "message", label));
  const afterward = splitRanges(ranges)
    .findLast(({ period, isMixed }) => period === "after" && !isMixed)
    ?.pairs.at(-1)?.[1];
  const old = afterward ?? point.baseline;
  const figures = [
    figure(`value tone-${tone}`, worstValue(point), run.version),
    old === undefined ? "" : figure("value old", old, old === afterward ? "after the rollback" : "before"),
  ];
  const oldError = ranges.find(({ error }) => error)?.error;
  const isStale = run.isLive && Date.now() - point.at > CURRENT_MILLIS;
  patch(
    panel.caption,
    group("div", "card-head", element("h3", "", metricTitle(name)), " ", element("span", `state tone-${tone}`, text)),
    group("div", "values", " ", ...(point.checks ? [] : figures)),
    group(
      "p",
      "message",
      " ",
      describeClusters(point),
      describeDips(points, point),
      ...(isStale ? [" · last measured ", relativeTime(point.at)] : []),
      oldError ? ` · The old version is not shown: ${oldError}` : "",
    ),
  );
  setData(root, { tone, ranges: ranges.filter((range) => range.points?.length).map(({ period }) => period) });
  panel.plot.setAttribute("aria-label", panel.caption.textContent + thresholdText(point));
  panel.plot.hidden = Boolean(point.checks);
  panel.checks.hidden = !point.checks;
  fillChecks(panel);
  fillTable(panel);
  draw(panel);
}

// Adds a null between the [seconds, value] pairs that have a time without measurements between them.
function markGaps(pairs) {
  const distances = pairs.slice(1).map(([at], index) => at - pairs[index][0]);
  const usual = distances.toSorted((left, right) => left - right)[(distances.length - 1) >> 1];
  return pairs.flatMap((pair, index) =>
    distances[index] > usual * GAP_FACTOR ? [pair, [pair[0] + distances[index] / 2, null]] : [pair],
  );
}

// Returns the values between two gaps, which a line cannot show.
function keepIsolated(pairs) {
  const isGap = (index) => (pairs[index]?.[1] ?? null) === null;
  return pairs.filter((_, index) => isGap(index - 1) && isGap(index + 1));
}

// Returns a series of dots without a line.
const dots = (pairs, fill, size) => ({ pairs, stroke: fill, paths: () => null, points: { show: true, size, fill } });

// For one window after a rollback, the average still includes the requests to the new version.
function splitRanges(ranges) {
  return ranges.flatMap(({ period, points = [], windowSeconds }) => {
    const pairs = markGaps(points);
    if (period !== "after") return [{ period, pairs }];
    const mixedUntil = pairs[0]?.[0] + windowSeconds;
    return [
      { period, isMixed: true, pairs: pairs.filter(([at]) => at <= mixedUntil) },
      { period, pairs: pairs.filter(([at]) => at >= mixedUntil) },
    ];
  });
}

function describeClusters({ stage, clusters, worst = [], members, unit, checks, passed, failed }) {
  const values = worst.map((member) => `${member} ${formatValue(members[member], unit)}`).join(", ");
  const named =
    clusters > 1 && values ? `Worst of ${plural(clusters, "cluster")}: ${values}` : worst[0] && `Cluster ${worst[0]}`;
  return [stage && `Stage ${stage}`, checks ? `${passed} passed, ${failed} failed` : named].filter(Boolean).join(" · ");
}

// Names the clusters whose bad measurements the line shows. It follows the worst cluster, so it also recovers when that one is
// rolled back.
function describeDips(points, current) {
  const dips = new Map(
    points.filter(({ atRisk, worst }) => atRisk > 0 && worst?.length).map((point) => [point.worst[0], point]),
  );
  if (current.atRisk > 0) dips.delete(current.worst?.[0]);
  const listsAll = Object.keys(current.members ?? {}).length >= (current.clusters ?? 0);
  const describe = ([cluster, point]) => {
    const hasLeft = point.stage === current.stage && listsAll && !(cluster in (current.members ?? {}));
    return `${cluster} ${formatValue(worstValue(point), point.unit)} at ${timeOfDay(point.at)}${hasLeft ? " (no longer measured)" : ""}`;
  };
  const latest = [...dips]
    .sort(([, left], [, right]) => right.at - left.at)
    .slice(0, MAX_DIPS)
    .map(describe);
  return dips.size === 0
    ? ""
    : ` · Earlier at risk: ${latest.join(", ")}${dips.size > MAX_DIPS ? `, and ${dips.size - MAX_DIPS} more` : ""}`;
}

function fillTable({ name, details, points }) {
  patch(details, element("summary", "", "Table"), ...(details.open ? [table(name, points)] : []));
}

// Returns the lines of a chart, each with its [seconds, value] pairs and its options for uPlot. Only one with a label is in the legend.
function listLines({ points, point, ranges, marks, tone, unit }) {
  const times = [...marks, ...points].map(({ at }) => at / 1000);
  if (times.length === 0) return [];
  const [start, end] = [Math.min(...times), Math.max(...times)];
  const margin = Math.max(MIN_MARGIN_SECONDS, (end - start) / 3);
  const [stroke, muted] = [color(tone), color("muted")];
  const lines = splitRanges(ranges).map(({ pairs, isMixed }) => ({
    pairs: pairs.filter(([at]) => at > start - margin && at < end + margin),
    stroke: color("old"),
    width: 2,
    ...(isMixed && { dash: [2, 2], label: "average of old and new", class: "series-mixed" }),
  }));
  const sources = [...new Set(ranges.filter((range) => range.points?.length).map(({ cluster }) => cluster))];
  Object.assign(lines.find(({ pairs, label }) => pairs.length > 0 && !label) ?? {}, {
    label: `old (${sources.join(", ")})`,
    class: "series-old",
  });
  for (const own of byStage(points)) {
    const pairsOf = (read) => markGaps(own.map((one) => [one.at / 1000, read(one) ?? null]));
    const isMain = own[0].stage === point.stage;
    // `spread` is [lowest, median, highest].
    if (isMain && own.some(({ spread }) => spread?.[0] !== spread?.[2])) {
      lines.push({
        pairs: pairsOf(({ spread }) => spread?.[2]),
        stroke,
        width: 0.01,
        isBandTop: true,
        label: "range of clusters",
        class: "series-band",
      });
      lines.push({ pairs: pairsOf(({ spread }) => spread?.[0]), stroke, width: 0.01 });
    }
    const style = isMain
      ? { stroke, width: 3, class: "series-new", points: { show: own.length < 15, size: 8, fill: stroke } }
      : { stroke: color("text"), width: 1, class: "series-earlier" };
    lines.push({
      pairs: pairsOf(worstValue),
      label: `${own[0].stage ? `new in ${own[0].stage}` : "new"}${own.some(({ clusters }) => clusters > 1) ? ", worst cluster" : ""}`,
      ...style,
    });
    lines.push(dots(keepIsolated(pairsOf(worstValue)), style.stroke, 5));
    // A failure stays visible after the line has turned green again.
    const failures = pairsOf((one) => (one.atRisk > 0 ? worstValue(one) : null));
    if (tone !== "bad") lines.push(dots(failures, color("risk"), 10));
  }
  const all = [...times, ...lines.flatMap(({ pairs }) => pairs.map(([at]) => at))];
  const span = [Math.min(...all), Math.max(...all) + (Math.max(...all) - Math.min(...all)) / 30 + 1];
  const level = (value, label, options) => ({
    pairs: span.map((at) => [at, value ?? null]),
    label,
    stroke: muted,
    ...options,
  });
  // The area beyond a limit is shaded.
  const limit = (value, edge) =>
    level(value, `limit ${formatValue(value, unit)}`, {
      class: "series-limit",
      width: 1.5,
      dash: [6, 4],
      fill: `${muted}14`,
      fillTo: (chart) => chart.scales.y[edge],
    });
  const levels = [
    limit(point.atLeast, "min"),
    limit(point.atMost, "max"),
    level(point.baseline, "baseline", { class: "series-baseline", dash: [1, 3] }),
  ];
  return [...levels, ...lines].filter(({ pairs }) => pairs.some(([, value]) => value !== null));
}

function draw(panel) {
  const { plot, marks, unit, tone } = panel;
  panel.chart?.destroy();
  panel.chart = null;
  const lines = listLines(panel);
  if (plot.clientWidth === 0 || lines.length === 0) return;
  const tables = lines.map(({ pairs }) => [pairs.map(([at]) => at), pairs.map(([, value]) => value)]);
  const data = uPlot.join(
    tables,
    tables.map((columns) => columns.map(() => NULL_EXPAND)),
  );
  const isLongRun = (data[0].at(-1) - data[0][0]) * 1000 > LONG_RUN_MILLIS;
  const formatTick = (seconds) =>
    (isLongRun ? absoluteTime(seconds * 1000) : timeOfDay(seconds * 1000)).replace(/:00$/, "");
  const axis = { stroke: color("muted"), ticks: { show: false }, grid: { show: false } };
  panel.chart = new uPlot(
    {
      width: plot.clientWidth,
      height: plot.clientWidth < 400 ? 120 : 180,
      series: [{}, ...lines.map((line) => ({ class: "unlisted", points: { show: false }, ...line }))],
      bands: lines.flatMap(({ isBandTop }, index) =>
        isBandTop ? [{ series: [index + 1, index + 2], fill: `${color(tone)}33` }] : [],
      ),
      // style.css draws a different marker for each series.
      legend: { live: false, markers: { width: 0 } },
      cursor: { show: false },
      padding: [18, 18, 0, 0],
      scales: {
        y: { range: (_, low, high) => paddedRange(unit === "Seconds" ? 0 : low, unit === "Ratio" ? 1 : high) },
      },
      axes: [
        { ...axis, size: 24, values: (_, ticks) => ticks.map(formatTick), space: isLongRun ? 130 : 80 },
        {
          ...axis,
          size: 58,
          space: 26,
          values: (_, ticks) => ticks.map((tick) => (unit === "Ratio" && tick > 1 ? "" : formatValue(tick, unit))),
        },
      ],
      hooks: { draw: [(chart) => markSteps(chart, marks, color("muted"))] },
    },
    data,
    plot,
  );
}

// Pads the value range, even if all values are equal.
function paddedRange(low, high) {
  const padding = (high - low || Math.abs(high) || 1) * 0.15;
  return [low < 0 ? low - padding : Math.max(0, low - padding), high + padding];
}

// Where labels would overlap, the later one is kept.
function markSteps(chart, marks, stroke) {
  const { ctx: context, bbox: box } = chart;
  context.save();
  context.strokeStyle = stroke;
  context.fillStyle = stroke;
  context.textAlign = "right";
  context.lineWidth = devicePixelRatio / 2;
  context.setLineDash([]);
  let freeUntil = box.left + box.width;
  for (const { at, stage, step, reason, label: ownLabel } of marks.toReversed()) {
    const label = MARK_LABELS[reason] ?? ownLabel ?? stepLabel(stage, step);
    const x = Math.round(chart.valToPos(at / 1000, "x", true));
    if (x < box.left || x > box.left + box.width) continue;
    context.strokeRect(x, box.top, 0, box.height);
    if (x > freeUntil + 8) continue;
    const { width } = context.measureText(label);
    const right = Math.min(x + width / 2, freeUntil);
    if (right < width) continue;
    context.fillText(label, right, box.top - 9 * devicePixelRatio);
    freeUntil = right - width - 8;
  }
  context.restore();
}

function table(name, points) {
  const values = points.every((point) => point.checks) ? [] : ["Lowest", "Median", "Highest"];
  const head = ["Time", "Passed", "Failed", "Unknown", ...values, "Clusters"];
  const cells = (tag, texts) => group("tr", "", ...texts.map((text) => element(tag, "", String(text))));
  const listMembers = ({ members = {}, unit, atLeast, atMost }) => {
    // Worst first: the furthest beyond a threshold, or else the closest to one.
    const margin = (number) =>
      atMost === undefined ? number : Math.min(atMost - number, number - (atLeast ?? -Infinity));
    const all = Object.entries(members).sort(([, left], [, right]) => margin(left) - margin(right));
    const listed = all.slice(0, MAX_MEMBERS).map(([member, number]) => `${member} ${formatValue(number, unit)}`);
    return listed.join(", ") + (all.length > MAX_MEMBERS ? `, and ${all.length - MAX_MEMBERS} more` : "");
  };
  const rows = points.map((point) =>
    cells("td", [
      absoluteTime(point.at),
      point.passed,
      point.failed,
      point.unknown,
      ...values.map((_, index) => formatValue(point.spread?.[index], point.unit)),
      (point.stage ? `Stage ${point.stage}: ` : "") +
        (point.checks?.map(describeCheck).join("; ") ?? listMembers(point)),
    ]),
  );
  const node = group(
    "table",
    "",
    element("caption", "visually-hidden", `Measurements of ${name}`),
    group("thead", "", cells("th", head)),
    group("tbody", "", ...rows),
  );
  const scroll = group("div", "scroll", node);
  // Makes the table scrollable by keyboard.
  scroll.tabIndex = 0;
  scroll.setAttribute("role", "region");
  scroll.setAttribute("aria-label", `Measurements of ${name}`);
  return scroll;
}

const redraw = () => [...panels.values()].forEach(draw);
theme.addEventListener("change", redraw);
let resizeTimer = null;
addEventListener("resize", () => {
  clearTimeout(resizeTimer);
  resizeTimer = setTimeout(redraw, 200);
});
