// Types for `tsc`. The browser never loads this file.

/** The charting library in `vendor`. */
declare const uPlot: {
  new (options: object, data: number[][], parent: HTMLElement): { destroy(): void };
  join(tables: number[][][], nullModes: number[][]): number[][];
};

/** A message: strings, and times in milliseconds. See `view/text.rs`. */
type ServerText = (string | number)[];

/** One run on the page of a rollout. See `view/verdict.rs`. */
interface RunView {
  run: number;
  revision?: string;
  version: string;
  phase: string | null;
  reason: string | null;
  verdict: { style: string; text: string; badge: string };
  advice: { subject: string; sentence: ServerText; buttons: string[] };
  details: {
    title: string;
    warnings: number;
    lines: ServerText[];
    nextSteps: { description: ServerText; command: string | null }[];
    reports: string[];
    queries: string[];
    queriedAt: string | null;
  };
  actions: Offer[];
  hasFailed: boolean;
  stepEndsAt: string | null;
  arePassesGood: boolean;
  charts: {
    isLive: boolean;
    isRolledBack: boolean;
    riskMetric: string | null;
    blindMetric: string | null;
    retried: string | null;
    emptyNote: string;
  };
  ladder?: {
    summary: string;
    stages: { name: string; total: number; position: LadderStep["position"]; steps: LadderStep[] }[];
  } | null;
}

/** A button and its dialog. See `view/actions.rs`. */
interface Offer {
  button: string;
  verb: string | null;
  label: string;
  title: string;
  text: ServerText;
  request: object | null;
}

/** The result of a request for an action. */
interface Outcome {
  outcome: "Applied" | "Pending" | "Failed";
  actionUid?: string | null;
  message: string;
}

/** See `view/ladder.rs`. */
interface LadderStep {
  step: { weight: number; pods?: number | string; pauseSeconds: number; approval?: string };
  kind: "approval" | "update" | "soak";
  position: "done" | "current" | "next";
  bypass: "skipped" | "expedited" | null;
  total: number;
  states: Record<string, number>;
  clusters: { name: string; state: string; pods: object[] }[];
}

/** The history of a rollout. See `api/history.rs`. */
interface HistoryPage {
  runs: { run: number; revision: string; mark: "accepted" | "quarantined" | null; isRestorable: boolean }[];
  payloads: Record<string, { images?: Record<string, string>; objects?: object[] }>;
}

/** The counts of a group of releases. See `crds/src/api/report.rs`. */
interface ReleaseCounts {
  releases: number;
  succeeded: number;
  stopped: number;
  stoppedByStage: Record<string, number>;
  stoppedAfterSuccess: number;
  superseded: number;
  inProgress: number;
  likelyFalseAlarms: number;
  likelyMisses: number;
  heldSeconds: number;
  medianSecondsToProduction: number | null;
}

/** The elements of index.html that are more than an `HTMLElement` to the scripts. */
interface ElementsById {
  "action-cancel": HTMLButtonElement;
  "action-confirm": HTMLButtonElement;
  "action-dialog": HTMLDialogElement;
  "action-reason": HTMLTextAreaElement;
  back: HTMLAnchorElement;
  "changes-since": HTMLSelectElement;
  "clear-filters": HTMLAnchorElement;
  columns: HTMLSelectElement;
  history: HTMLDetailsElement;
  namespace: HTMLSelectElement;
  "report-by": HTMLSelectElement;
  "report-since": HTMLSelectElement;
  "rollout-clusters": HTMLAnchorElement;
  "rollout-run": HTMLAnchorElement;
  search: HTMLInputElement;
  token: HTMLInputElement;
}
