// The tables of all pages. The controller searches, sorts and pages them, so every control is a link.

import { checkbox, drawSelection } from "./bulk.js";
import {
  byId,
  changedLink,
  clusterNames,
  currentView,
  duration,
  element,
  group,
  link,
  localText,
  patch,
  plural,
  relativeTime,
  setData,
  setText,
  thinBar,
  viewLink,
  withAttributes,
} from "./common.js";
import { fold } from "./details.js";
import { drawRollout } from "./rollout.js";
import { describeStates, groupName, STATES, stateLabel, statesIn, verdictBadge, versionsIn } from "./states.js";
import { stream } from "./stream.js";

// The controller groups by cluster up to this size of the fleet.
const MAX_COLUMNS = 60;
const NO_ROLLOUTS = "No rollouts. Apply a ClusterScopeRollout to start one.";
const NO_VISIBLE_ROLLOUTS = "There are no rollouts that you may view.";
const PAGES = {
  rollouts: {
    heading: "Rollouts",
    noun: "rollout",
    empty: NO_ROLLOUTS,
    emptyIfRestricted: NO_VISIBLE_ROLLOUTS,
    columns: rolloutColumns,
  },
  matrix: {
    heading: "Versions",
    noun: "rollout",
    empty: NO_ROLLOUTS,
    emptyIfRestricted: NO_VISIBLE_ROLLOUTS,
    columns: matrixColumns,
  },
  clusters: {
    heading: "Clusters",
    noun: "cluster",
    empty: "No clusters. Create a MemberCluster on the hub and start its agent.",
    emptyIfRestricted: "You see only the clusters of your rollouts. No rollout that you may view includes one yet.",
    columns: clusterColumns,
  },
  rollout: {
    heading: "Clusters",
    noun: "cluster",
    empty: "No run includes a cluster yet.",
    columns: placementColumns,
  },
  cluster: {
    heading: "Rollouts on this cluster",
    noun: "rollout",
    empty: "No rollout includes this cluster.",
    columns: placementColumns,
  },
};

// `data` is null while the page is loading.
export function drawPage(name, data) {
  // On a rollout's page, the ladder shows the clusters, and its links open the table.
  const isRequested = ["sort", "search", "state", "value"].some((key) => key in currentView());
  if (!data?.rollout || isRequested || data.rollout.run === 0) byId("table-section").hidden = !data;
  byId("rollout").hidden = !data?.rollout;
  byId("namespace-label").hidden = !data?.namespaces;
  byId("history").hidden = !data || name !== "rollouts";
  byId("columns-label").hidden = name !== "matrix";
  if (data?.rollout) drawRollout(data, Date.now() + stream.serverOffset);
  patch(byId("cluster-card"), ...(data?.cluster ? [clusterCard(data.cluster)] : []));
  if (!data) return patch(byId("table"));
  const page = PAGES[name];
  setText(byId("table-heading"), page.heading);
  byId("table").className = name === "matrix" ? "matrix" : "list";
  const groupings = [
    ...(data.fleet.total <= MAX_COLUMNS ? [["Cluster", "cluster"]] : []),
    ["Stage", "stage"],
    ...data.fleet.labels.map((label) => [`Label ${label}`, `label:${label}`]),
  ];
  fillSelect(byId("columns"), groupings, data.group);
  const { namespace = "" } = currentView();
  fillSelect(
    byId("namespace"),
    [...new Set(["", ...(data.namespaces ?? []), namespace])].map((one) => [one || "All", one]),
    namespace,
  );
  drawResults(name, data);
}

// Until the controller answers a new query, the rows and counts of the previous one are left out.
function drawResults(name, data) {
  const { isOutdated } = stream;
  const section = byId("table-section");
  // Keep the height meanwhile, so that the page does not scroll.
  section.style.minHeight = isOutdated ? `${section.offsetHeight}px` : "";
  const items = isOutdated ? [] : data.items;
  const unknown = !isOutdated && data.unknownImages;
  drawFilters(data, isOutdated);
  patch(byId("unknown-images"), ...(unknown?.total ? [unknownImages(unknown)] : []));
  drawTable(PAGES[name], data, items);
  setText(byId("table-note"), isOutdated ? "Loading…" : describeRows(PAGES[name], data));
  drawPager(data);
  // A selection outlasts a search, so that it can be built from several. It belongs to one page and namespace.
  drawSelection(name === "rollouts" ? items.map((item) => item.name) : [], `${name} ${currentView().namespace}`);
  if (isOutdated) byId("selection").hidden = true;
}

// `options` holds pairs of a label and a value.
export function fillSelect(select, options, selected) {
  const key = [selected, ...options].join();
  if (select.dataset.shown === key) return;
  select.dataset.shown = key;
  select.replaceChildren(...options.map(([label, value]) => new Option(label, value)));
  select.value = selected;
}

function drawFilters({ states, group: grouping }, isOutdated) {
  const { state: selected = null, value } = currentView();
  const chip = (state, label, count) =>
    withAttributes(
      link(changedLink({ state }), "chip", label, " ", element("b", "", isOutdated ? "…" : String(count))),
      {
        "aria-current": state === selected,
      },
    );
  const chips = statesIn({ ...states, [selected]: true }).map((state) =>
    chip(state, stateLabel(state, ""), states[state] ?? 0),
  );
  chips.unshift(
    chip(
      null,
      "All",
      Object.values(states).reduce((sum, count) => sum + count, 0),
    ),
  );
  if (grouping && value !== undefined) {
    const text = `${grouping.replace("label:", "")}: ${value || "none"}`;
    chips.unshift(
      withAttributes(link(changedLink({ value: null }), "chip", `${text} ✕`), {
        "aria-current": true,
        "aria-label": `Remove the filter ${text}`,
      }),
    );
  }
  patch(byId("filters"), ...chips);
}

// A column is { title, sort, prefix, className, cell }. `cell` returns one or more nodes or strings; empty ones are dropped.
function drawTable({ columns: columnsOf, noun }, data, items) {
  const columns = columnsOf(data).filter(Boolean);
  const rows = items.map((item) => {
    const row = group(
      "tr",
      "",
      ...columns.map(({ title, className, cell }, index) => {
        const node = group(index === 0 ? "th" : "td", className, ...[cell(item)].flat().filter(Boolean));
        return withAttributes(node, index === 0 ? { scope: "row" } : { "data-label": title });
      }),
    );
    setData(row, {
      [noun === "cluster" ? "member" : "rollout"]: item.name,
      stale: Boolean(item.isStale),
      ...(columnsOf === placementColumns && { image: item.images }),
    });
    return row;
  });
  byId("table-region").hidden = data.items.length === 0;
  // Rows move when their state changes, and the focus must not stay behind on another rollout.
  const identify = (node) => node.getAttribute("aria-label") ?? node.getAttribute("href");
  const focused = document.activeElement.matches("#table tbody *") && identify(document.activeElement);
  patch(byId("table"), group("thead", "", group("tr", "", ...columns.map(columnHeader))), group("tbody", "", ...rows));
  if (!focused || focused === identify(document.activeElement)) return;
  /** @type {NodeListOf<HTMLElement>} */
  const controls = byId("table").querySelectorAll("a, input");
  const moved = [...controls].find((node) => identify(node) === focused);
  (moved ?? byId("table-region")).focus({ preventScroll: true });
}

function columnHeader({ title, sort, prefix = "" }) {
  const view = currentView();
  const [isSorted, isReversed] = [sort === (view.sort ?? "state"), view.reverse === "true"];
  const content = sort ? link(changedLink({ sort, reverse: isSorted && !isReversed ? true : null }), "", title) : title;
  return withAttributes(group("th", "", prefix, content), {
    scope: "col",
    "aria-sort": isSorted && (isReversed ? "descending" : "ascending"),
  });
}

function describeRows({ noun, empty, emptyIfRestricted = empty }, { items, total, offset, fleet }) {
  if (items.length > 0)
    return (items.length < total ? `${offset + 1}–${offset + items.length} of ` : "") + plural(total, noun);
  if (total > 0) return `No more ${noun}s.`;
  if (["search", "state", "value", "namespace"].some((key) => key in currentView())) return `No ${noun}s match.`;
  return fleet.restricted ? emptyIfRestricted : empty;
}

function drawPager({ total, offset, limit }) {
  const previous =
    offset > 0 &&
    link(changedLink({ offset: Math.max(0, Math.min(offset, total) - limit) || null }), "chip", "← Previous");
  const next = offset + limit < total && link(changedLink({ offset: offset + limit }), "chip", "Next →");
  patch(byId("pager"), ...[previous, next].filter(Boolean));
}

// ---- Cells

const nameLink = (kind, name) => link(viewLink({ [kind]: name }), "name", name);
const line = (text, className = "message") => text && element("div", className, text);
const shortLine = (text) => text && withAttributes(line(text, "message clamp"), { title: text });
const labelList = (labels) =>
  Object.entries(labels)
    .filter(([key]) => !key.startsWith("rollout.example.com/"))
    .map(([key, value]) => `${key}=${value}`);
const nodesText = ({ agent }) => (agent ? `${agent.readyNodes} of ${agent.nodes}` : "unknown");
const HEARTBEAT = { title: "Heartbeat", className: "nowrap labeled", cell: heartbeatText };

function heartbeatText({ name }) {
  const age = stream.time?.heartbeatAgeMillis?.[name];
  return age === undefined ? "none" : `${duration(age + Date.now() - stream.lastEventAt)} ago`;
}

// ---- Rollouts

// Without this warning, an empty result would read as "not affected".
function unknownImages({ total, items }) {
  const lines = items.map(({ name, reason }) =>
    group("p", "muted", link(viewLink({ rollout: name }), "", name), `: ${reason}`),
  );
  if (total > items.length) lines.push(element("p", "muted", `and ${total - items.length} more`));
  return fold("unknown images", `▲ ${plural(total, "rollout")} may run images that this search cannot find`, lines);
}

function imagesCell({ images = [] }) {
  return images.flatMap(({ image, inSpec, running, possible }) => {
    const allClusters = viewLink({ view: "clusters", search: `image=${image}` });
    const place = (verb, clusters) =>
      clusters.count ? [verb, link(allClusters, "", clusterNames(clusters)), ". "] : [];
    const places = [...place("Runs on ", running), ...place("May run on ", possible)];
    if (places.length === 0) places.push("No cluster reports it. ");
    return [line(image, "image"), group("div", "message", ...places, inSpec ? "In the spec." : "")];
  });
}

function rolloutColumns({ items }) {
  return [
    {
      title: "Rollout",
      sort: "name",
      prefix: checkbox(),
      cell: ({ name, subject }) => [checkbox(name), nameLink("rollout", name), shortLine(subject)],
    },
    { title: "State", sort: "state", cell: verdictBadge },
    { title: "Version", sort: "version", cell: ({ version }) => line(version, "image") },
    items.some(({ images }) => images?.length) && { title: "Matching images", className: "matches", cell: imagesCell },
    { title: "Progress", sort: "progress", cell: progressCell },
    { title: "Status", cell: statusCell },
    {
      title: "Started",
      sort: "started",
      className: "nowrap labeled",
      cell: ({ startedAt }) =>
        startedAt && relativeTime(Date.parse(startedAt) - Math.round(stream.serverOffset / 1000) * 1000),
    },
  ];
}

function progressCell({ progress }) {
  return progress && [thinBar(progress.states, progress.total), line(progress.text, "message nowrap")];
}

function statusCell({ state, status }) {
  const title = (text) => (state === "atRisk" ? element("b", "tone-risk", text) : line(text, ""));
  return [...status.titles.map(title), shortLine(localText(status.message))];
}

// ---- The matrix

function matrixColumns({ items, group: grouping }) {
  // Merge the stages of all rollouts, keeping the order of each pipeline where they agree.
  const values = [];
  for (const { groups } of items) {
    let position = values.length;
    for (const { value } of groups.toReversed()) {
      if (values.includes(value)) position = values.indexOf(value);
      else values.splice(position, 0, value);
    }
  }
  values.sort(
    (left, right) =>
      Number(!left) - Number(!right) || (grouping === "stage" ? 0 : left.localeCompare(right, "en", { numeric: true })),
  );
  return [
    { title: "Rollout", sort: "name", cell: (item) => [nameLink("rollout", item.name), verdictBadge(item)] },
    ...values.map((value) => ({
      title: groupName(grouping, value),
      cell: (item) => matrixCell(item, grouping, value),
    })),
  ];
}

function matrixCell({ name, groups, state: verdict }, grouping, value) {
  const totals = groups.find((one) => one.value === value);
  if (!totals) return withAttributes(element("span", "cell muted", "–"), { title: "No clusters" });
  const { states, total } = totals;
  const style = STATES[totals.state];
  // An updated cluster is good news only once the release has passed.
  const { tone, icon } = style.tone === "good" && verdict !== "updated" ? { tone: "active", icon: "●" } : style;
  const versions = versionsIn(totals).map(([version, count]) =>
    group(
      "span",
      "message",
      element("span", version === "unknown" ? "" : "image", version),
      total > 1 ? `\u00a0×${count}` : "",
    ),
  );
  const stale = (states.unreachable ?? 0) + (states.unknown ?? 0);
  const summary = describeStates(states);
  const progress = group(
    "div",
    "cell-progress",
    icon,
    thinBar(states, total),
    stale ? line(`◌\u00a0${stale}`, "message nowrap") : "",
  );
  const content = [
    group("p", "", total > 1 ? "" : icon, ...versions),
    total > 1 ? progress : "",
    element("span", "visually-hidden", summary),
  ];
  return withAttributes(link(viewLink({ rollout: name, group: grouping, value }), `cell tone-${tone}`, ...content), {
    title: summary,
  });
}

// ---- One rollout's clusters, or one cluster's rollouts

function placementColumns({ rollout, items }) {
  const details = ({ text, problems }) => [
    line(localText(text)),
    problems.length > 0 && group("ul", "message problems", ...problems.map((problem) => element("li", "", problem))),
  ];
  return [
    {
      title: rollout ? "Cluster" : "Rollout",
      sort: "name",
      cell: ({ name }) => nameLink(rollout ? "cluster" : "rollout", name),
    },
    { title: "State", sort: "state", cell: ({ state }) => stateLabel(state) },
    { title: "Version", sort: "version", cell: versionCell },
    items.some(({ stage }) => stage) && { title: "Stage", className: "labeled", cell: ({ stage }) => stage },
    { title: "Status", cell: (item) => [item.title, item.podCanary && line(item.podCanary), ...details(item)] },
    rollout && HEARTBEAT,
  ];
}

function versionCell({ version, images, objects }) {
  if (images.length > 0 && !objects) return images.map((image) => line(image, "image"));
  const unchecked = objects?.unchecked ? `, ${objects.unchecked} applied without a health check` : "";
  return [
    version ? line(version, "image") : line("unknown"),
    objects && line(`${objects.ready} of ${plural(objects.total, "object")} ready${unchecked}`),
  ];
}

// ---- Clusters

function clusterColumns({ items }) {
  return [
    {
      title: "Cluster",
      sort: "name",
      cell: ({ name, labels }) => [nameLink("cluster", name), shortLine(labelList(labels).join(" · "))],
    },
    { title: "State", sort: "state", cell: (item) => [stateLabel(item.state), ...problemLines(item)] },
    items.some(({ imageCount }) => imageCount) && {
      title: "Matching images",
      className: "matches",
      cell: clusterImagesCell,
    },
    { title: "Rollouts", className: "labeled", cell: assignmentsText },
    HEARTBEAT,
    {
      title: "Nodes ready",
      className: "labeled",
      cell: (item) => element("span", item.agent?.readyNodes < item.agent?.nodes ? "tone-risk" : "", nodesText(item)),
    },
    { title: "Kubernetes", className: "labeled", cell: ({ agent }) => agent?.kubernetesVersion },
    { title: "Agent", className: "labeled", cell: ({ agent }) => agent?.agentVersion },
  ];
}

function clusterImagesCell({ images, imageCount }) {
  const lines = images.flatMap(({ image, rollout, isRunning }) => [
    line(image, "image"),
    group("div", "message", isRunning ? "Runs in " : "May run in ", link(viewLink({ rollout }), "", rollout)),
  ]);
  return [...lines, imageCount > images.length && line(`and ${imageCount - images.length} more`)];
}

function assignmentsText({ assignments: { total, updating, errors } }) {
  return [`${total} assigned`, errors && `${errors} with errors`, updating && `${updating} in progress`]
    .filter(Boolean)
    .join(", ");
}

function problemLines({ problem, mismatch, cordoned }) {
  return [problem && `Blocked: ${problem}`, mismatch, cordoned && "Cordoned"].filter(Boolean).map((text) => line(text));
}

function clusterCard(cluster) {
  const facts = Object.entries({
    "Last heartbeat": heartbeatText(cluster),
    "Nodes ready": nodesText(cluster),
    Kubernetes: cluster.agent?.kubernetesVersion,
    Agent: cluster.agent?.agentVersion,
    "Cluster ID": cluster.clusterID,
  }).map(([term, value]) => group("div", "", element("dt", "", term), element("dd", "", value || "unknown")));
  const labels = labelList(cluster.labels).map((label) =>
    link(viewLink({ view: "clusters", search: label }), "chip", label),
  );
  const head = group("div", "card-head", element("h2", "", cluster.name), stateLabel(cluster.state, "phase"));
  return group(
    "article",
    "card",
    head,
    ...problemLines(cluster),
    group("dl", "facts", ...facts),
    group("p", "chips", ...labels),
  );
}
