// The script of the page that `kubectl clusterrollout replay --html` writes. The dashboard does not load it.
// That page joins common.js, chart.js and this file into one module, so their top-level names must differ.

import { drawCharts } from "./chart.js";

// chart.js keeps the charts of one run, so only one release with charts is open at a time.
let openRelease = null;

function showCharts(release) {
  if (openRelease && openRelease !== release) openRelease.open = false;
  openRelease = release;
  drawCharts(release.querySelector(".charts"), JSON.parse(release.querySelector("script").textContent));
  release.scrollIntoView({ block: "nearest" });
}

for (const release of document.querySelectorAll("details")) {
  if (!release.querySelector(".charts")) continue;
  release.addEventListener("toggle", () => release.open && showCharts(release));
  if (release.open) showCharts(release);
}
