// The dashboard's entry point. Shows the page that the URL names, and how old its data is.

import { loadSession, logIn } from "./actions.js";
import { drawChanges } from "./changes.js";
import {
  absoluteTime,
  byId,
  changedLink,
  currentView,
  duration,
  element,
  group,
  patch,
  plural,
  refreshRelativeTimes,
  setData,
  setNote,
  setText,
  setTooltip,
  targetOf,
  viewLink,
} from "./common.js";
import { drawHistory } from "./history.js";
import { drawPage } from "./pages.js";
import { drawReport } from "./report.js";
import { drawEvidence, showRun } from "./run.js";
import { checkConnection, stream, watch } from "./stream.js";

const SEARCH_DELAY_MILLIS = 150;
// The age of the data is shown once it exceeds this.
const DELAYED_AFTER_MILLIS = 3_000;
// The longest time that a pressed pointer delays live updates.
const MAX_PRESS_MILLIS = 1_000;

let pressedAt = -Infinity;
let route = null;
let searchTimer = null;

/** @returns {{page: string, tab: string, title: string, path: string, query: Record<string, string>}} */
function routeFromUrl() {
  const { view, rollout, cluster, run, since, focus, ...query } = currentView();
  // The run page loads its own data, and needs a stream only for the header.
  if (run) return { page: "run", tab: "rollouts", title: "Run", path: "rollouts", query: { limit: "1" } };
  // So does the report.
  if (view === "report") return { page: view, tab: view, title: "Report", path: "rollouts", query: { limit: "1" } };
  if (rollout)
    return { page: "rollout", tab: "rollouts", title: rollout, path: `rollouts/${encodeURIComponent(rollout)}`, query };
  if (cluster)
    return { page: "cluster", tab: "clusters", title: cluster, path: `clusters/${encodeURIComponent(cluster)}`, query };
  const page = ["matrix", "clusters"].includes(view) ? view : "rollouts";
  return { page, tab: page, title: byId(`tab-${page}`).textContent, path: page, query };
}

function navigate() {
  const previous = route;
  route = routeFromUrl();
  const { view = null, rollout = null, cluster = null } = currentView();
  byId("clear-filters").href = viewLink({ view, rollout, cluster });
  clearTimeout(searchTimer);
  if (byId("search").value !== (route.query.search ?? "")) byId("search").value = route.query.search ?? "";
  for (const tab of document.querySelectorAll(".tabs a"))
    tab.ariaCurrent = tab.id === `tab-${route.tab}` ? "page" : null;
  byId("action-dialog").close();
  if (previous?.page !== route.page) stream.page = null;
  watch(route.path, route.query);
  showRun().then(() => route.page === "run" && setData(document.body, { ready: true }));
  draw();
  if (!previous) return;
  if (!stream.page) {
    scrollTo(0, 0);
    byId("overview").focus({ preventScroll: true });
  } else if (
    previous.query.offset !== route.query.offset ||
    (route.page === "rollout" &&
      ["value", "state", "sort"].some((key) => route.query[key] && previous.query[key] !== route.query[key]))
  ) {
    byId("table-section").scrollIntoView();
  }
}

// A search adds one entry to the browser's history, however many keys it takes.
function search() {
  const url = changedLink({ search: byId("search").value || null });
  history[route.query.search ? "replaceState" : "pushState"](null, "", url);
  navigate();
}

// A redraw between press and release could move the link from under the pointer.
function drawUnlessPressed() {
  if (performance.now() - pressedAt > MAX_PRESS_MILLIS) draw();
}

function draw() {
  const { page, error } = stream;
  const data = page?.error ? null : page;
  // A user who may see some rollouts is denied only on the page of another one.
  byId("login").hidden = !(error?.status === 401 || (error?.status === 403 && route.page !== "rollout"));
  if (error?.status === 403 && !byId("login-note").textContent) setText(byId("login-note"), error.message);
  const problem = page?.error ?? error?.message;
  setNote(byId("page-note"), problem ? `Unable to load this page: ${problem}` : data ? "" : "Loading…");
  byId("clear-filters").hidden = error?.status !== 400;
  const isRejected = error?.status < 500;
  if (isRejected) setText(byId("members-summary"), "unknown");
  drawHeader(data?.fleet);
  drawFreezes(isRejected ? null : stream.time?.freezes);
  drawPage(route.page, ["run", "report"].includes(route.page) ? null : data);
  if (route.page === "run") drawEvidence();
  drawChanges(data?.cluster?.name);
  drawReport(route.page === "report" && Boolean(data));
  drawHistory();
  setData(document.body, { connection: stream.connection, page: data ? route.page : "" });
  if (page && route.page !== "run") setData(document.body, { ready: true });
}

function drawHeader(members) {
  const { time, connection, checkedAt } = stream;
  const age = checkedAt === null ? 0 : Date.now() - checkedAt;
  const isLost = connection === "lost";
  if (time) setText(byId("fleet"), time.fleet);
  byId("controller-banner").toggleAttribute("hidden", isLost || !time || Boolean(time.leader.id));
  if (members) setText(byId("members-summary"), membersText(members));
  const isDelayed = age > DELAYED_AFTER_MILLIS;
  setText(
    byId("connection"),
    { connecting: "Connecting", live: isDelayed ? "Delayed" : "Live", lost: "Connection lost" }[connection],
  );
  setNote(byId("connection-age"), isDelayed && connection === "live" ? `updated ${duration(age)} ago` : "");
  if (isLost) {
    setText(byId("stale-age"), `Last update ${duration(age)} ago.`);
    setTooltip(byId("stale-age"), absoluteTime(checkedAt));
  }
  if (byId("stale-banner").hidden === isLost) byId("stale-banner").hidden = !isLost;
  const warning = isLost ? "Stale" : members?.unreachable > 0 && `${members.unreachable} unreachable`;
  document.title = [warning, route.title, time?.fleet, "ClusterRollout"].filter(Boolean).join(" · ");
}

function drawFreezes(freezes) {
  const banners = (freezes?.items ?? []).map(({ name, author, reason, selector, namespaces, end, allowExpedite }) => {
    const scope = `${selector ? `Clusters ${selector}` : "All clusters"}, ${namespaces ? `namespaces ${namespaces}` : "all namespaces"}`;
    const until = end === null ? "until unfrozen" : `until ${absoluteTime(end)}`;
    const details = `${scope}, ${until} (${name}). Rollbacks ${allowExpedite ? "and expedited runs " : ""}pass this freeze.`;
    return group(
      "p",
      "banner",
      element("strong", "", `Frozen${author ? ` by ${author}` : ""}: ${reason}`),
      " · ",
      details,
    );
  });
  const omitted = (freezes?.total ?? 0) - banners.length;
  if (omitted > 0)
    banners.push(
      element(
        "p",
        "banner",
        `${plural(omitted, "more freeze")}. To list them, run: kubectl clusterrollout freeze --list`,
      ),
    );
  patch(byId("freezes"), ...banners);
}

function membersText({ total, unreachable, unknown, restricted }) {
  const parts = [restricted ? `${total} with your rollouts` : `${total}`];
  if (unreachable > 0) parts.push(`${unreachable} unreachable`);
  if (unknown > 0) parts.push(`${unknown} unknown`);
  if (total > 0 && unreachable + unknown === 0) parts.push("all reachable");
  return parts.join(", ");
}

byId("search").addEventListener("input", () => {
  clearTimeout(searchTimer);
  searchTimer = setTimeout(search, SEARCH_DELAY_MILLIS);
});
byId("columns").addEventListener("change", () => {
  location.hash = changedLink({ group: byId("columns").value, value: null });
});
byId("namespace").addEventListener("change", () => {
  location.hash = changedLink({ namespace: byId("namespace").value || null });
});
// The reload drops everything that the previous user has loaded.
byId("login").addEventListener("submit", async (event) => (await logIn(event)) && location.reload());
byId("changes-since").addEventListener("change", () => {
  location.hash = changedLink({ since: byId("changes-since").value });
});
byId("history").addEventListener("toggle", drawHistory);
addEventListener("hashchange", navigate);
addEventListener("pointerdown", () => (pressedAt = performance.now()));
addEventListener("click", (event) => {
  pressedAt = -Infinity;
  if (!targetOf(event).closest(".menu, dialog")) document.querySelector(".menu [open]")?.removeAttribute("open");
});
addEventListener("chartdata", drawUnlessPressed);
stream.onChange = drawUnlessPressed;
setInterval(() => {
  if (document.hidden) return;
  checkConnection();
  drawUnlessPressed();
  refreshRelativeTimes();
}, 1000);
navigate();
loadSession().then(draw);
