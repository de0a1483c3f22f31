// The verdict at the top of a rollout's page: how it is going, one sentence on what to do, and one button.

import { describeFinding } from "./chart.js";
import { element, group, link, localText, plural, setData } from "./common.js";
import { fold, queryFold, snippet } from "./details.js";
import { iconOf, VERDICT_STYLES } from "./states.js";

/**
 * Returns the banner, and the one of `buttons` that it shows.
 * @param {RunView} view
 * @param {HTMLButtonElement[]} buttons
 * @param {string} runUrl
 */
export function verdictBanner(view, buttons, runUrl) {
  const { verdict, advice } = view;
  const style = VERDICT_STYLES[verdict.style];
  const subject = [advice.subject, describeFinding(view.charts.riskMetric)].filter(Boolean).join(": ");
  const primary = advice.buttons.map((name) => buttons.find(({ dataset }) => dataset.action === name)).find(Boolean);
  primary?.classList.add("primary");
  const evidence = view.hasFailed ? link(runUrl, "evidence-link primary", "Cause and evidence") : "";
  const banner = group(
    "section",
    `verdict tone-${style.tone}`,
    iconOf(style),
    group(
      "div",
      "verdict-text",
      group("h3", "", verdict.badge, subject ? element("small", "", ` ${subject}`) : ""),
      element("p", "advice", localText(advice.sentence)),
    ),
    group("div", "verdict-action", primary ?? evidence),
    detailsFold(view.details),
  );
  setData(banner, { verdict: verdict.text, reason: view.reason ?? "" });
  return { banner, primary };
}

/** @param {RunView["details"]} details */
function detailsFold({ title, warnings, lines, nextSteps, reports, queries, queriedAt }) {
  const steps = nextSteps.map(({ description, command }, index) => {
    const text = localText(description);
    return group("li", "", command ? fold(`step ${index}`, `${text} this command`, [snippet(command)]) : text);
  });
  const children = [
    ...lines.map((line) => element("p", "", localText(line))),
    steps.length > 0 && group("div", "next-steps", element("b", "", "Next steps"), group("ul", "", ...steps)),
    fold("reports", "Details", reports.length > 0 ? [snippet(reports.join("\n"))] : []),
    queryFold("verdict", queries, queriedAt),
  ];
  return fold(
    "verdict",
    warnings > 0 ? `${title} · ▲ ${plural(warnings, "warning")}` : title,
    children.filter(Boolean),
  );
}
