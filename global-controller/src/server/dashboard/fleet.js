// The fleet grid of one rollout: one cell per member, grouped by stage or label. Each group also has a text summary and a
// link that filters the table, so the grid is usable without color vision or a mouse.

import { byId, changedLink, color, element, findRevision, group, link, patch, plural, revisionName, setText, theme } from "./common.js";
import { STATES, describeStates, groupName, versionsIn } from "./states.js";

// Pairs of [maximum fleet size, cell size in pixels].
const CELL_SIZES = [[40, 22], [400, 14], [2000, 9], [Infinity, 5]];
const GAP = 2;
// A group with more members than this takes the full width.
const WIDE_GROUP = 1500;

// Each state has its own shape, so that it does not depend on color.
const PAINT = {
  updated: (context, x, y, size) => fill(context, colors.good, x, y, size, size),
  updating: (context, x, y, size) => {
    fill(context, colors.busy, x, y + size / 2, size, size / 2);
    outline(context, colors.busy, x, y, size);
  },
  awaitingRetry: (context, x, y, size) => {
    fill(context, colors.busy, x + size / 2, y, size / 2, size);
    outline(context, colors.busy, x, y, size);
  },
  postponed: (context, x, y, size) => {
    fill(context, colors.busy, x, y + size * 0.4, size, size * 0.2);
    outline(context, colors.busy, x, y, size);
  },
  rolledBack: (context, x, y, size) => {
    fill(context, colors.bad, x, y, size / 2, size);
    outline(context, colors.bad, x, y, size);
  },
  pending: (context, x, y, size) => outline(context, colors.neutral, x, y, size),
  attention: (context, x, y, size) => {
    fill(context, colors.bad, x, y, size, size);
    context.strokeStyle = colors.page;
    context.lineWidth = Math.max(1, size / 8);
    context.beginPath();
    context.moveTo(x + size * 0.2, y + size * 0.2);
    context.lineTo(x + size * 0.8, y + size * 0.8);
    context.moveTo(x + size * 0.8, y + size * 0.2);
    context.lineTo(x + size * 0.2, y + size * 0.8);
    context.stroke();
  },
  unreachable: (context, x, y, size) => fill(context, colors.neutral, x + size * 0.35, y + size * 0.35, size * 0.3, size * 0.3),
};

let colors = {};
let drawn = ""; // everything that determined the current drawing

function fill(context, style, x, y, width, height) {
  context.fillStyle = style;
  context.fillRect(x, y, width, height);
}

function outline(context, style, x, y, size) {
  context.strokeStyle = style;
  context.lineWidth = 1;
  context.strokeRect(x + 0.5, y + 0.5, size - 1, size - 1);
}

function readColors() {
  colors = { good: color("fill-good"), busy: color("fill-busy"), bad: color("bad"), neutral: color("muted"), page: color("surface") };
}

export function drawFleet({ rollout, groups, group: grouping }) {
  const list = byId("groups");
  const run = rollout.revision && rollout.runs.length <= 1 ? ` ${revisionName(findRevision(rollout, rollout.revision))}, run ${rollout.run}` : "";
  setText(byId("fleet-heading"), `Progress of ${rollout.name}${run}`);
  const key = JSON.stringify([groups, grouping, location.hash, list.clientWidth, theme.matches]);
  if (drawn === key) return;
  drawn = key;
  readColors();
  patch(list, ...groups.map((totals) => {
    const name = groups.length === 1 && !totals.value ? "All clusters" : groupName(grouping, totals.value);
    const canvas = element("canvas");
    canvas.setAttribute("role", "img");
    canvas.setAttribute("aria-label", `${rollout.name}, ${name}: ${describeStates(totals.states)}`);
    const versions = versionsIn(totals).map(([version, count]) => `${version} ×${count}`).join(", ");
    const heading = link(changedLink({ group: grouping, value: totals.value, state: null }), "name", name);
    const summary = element("p", "message", `${plural(totals.total, "cluster")}: ${describeStates(totals.states)}`);
    return group("li", totals.total > WIDE_GROUP ? "group wide" : "group", group("p", "card-head", heading, element("span", "image", versions)), canvas, summary);
  }));
  const members = groups.reduce((sum, { total }) => sum + total, 0);
  const size = CELL_SIZES.find(([max]) => members <= max)[1];
  list.querySelectorAll("canvas").forEach((canvas, index) => drawCells(canvas, { ...groups[index], grouping }, size));
  drawLegend();
}

function drawCells(canvas, { states, value, grouping }, size) {
  const cells = Object.keys(PAINT).concat("unknown").flatMap((state) => Array(states[state] ?? 0).fill(state));
  const pitch = size + GAP;
  const columns = Math.max(1, Math.floor(canvas.parentNode.clientWidth / pitch));
  const context = resizeCanvas(canvas, Math.min(columns, cells.length) * pitch, Math.ceil(cells.length / columns) * pitch);
  cells.forEach((state, index) => (PAINT[state] ?? PAINT.unreachable)(context, (index % columns) * pitch, Math.floor(index / columns) * pitch, size));
  canvas.onclick = ({ offsetX, offsetY }) => {
    const state = cells[Math.floor(offsetY / pitch) * columns + Math.floor(offsetX / pitch)];
    if (state) location.hash = changedLink({ group: grouping, value, state });
  };
}

function resizeCanvas(canvas, width, height) {
  const scale = window.devicePixelRatio || 1;
  canvas.width = width * scale;
  canvas.height = height * scale;
  // The Content-Security-Policy forbids style attributes, but allows setting styles from a script.
  canvas.style.width = `${width}px`;
  canvas.style.height = `${height}px`;
  const context = canvas.getContext("2d");
  context.scale(scale, scale);
  return context;
}

// Draws the legend with the same shapes as the grid.
function drawLegend() {
  byId("legend").replaceChildren(...Object.keys(PAINT).map((state) => {
    const canvas = element("canvas");
    canvas.setAttribute("aria-hidden", "true");
    PAINT[state](resizeCanvas(canvas, 12, 12), 0, 0, 12);
    return group("li", "", canvas, STATES[state].text);
  }));
}
