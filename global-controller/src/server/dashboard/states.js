// The words, icons and colors of states, phases and waiting reasons.

import { element, sentenceCase } from "./common.js";

// The `state` of a row, most urgent first.
export const STATES = {
  attention: { tone: "bad", icon: "▲", text: "needs attention" },
  approval: { tone: "busy", icon: "◔", text: "awaiting approval" },
  unreachable: { tone: "neutral", icon: "◌", text: "unreachable" },
  unknown: { tone: "neutral", icon: "◌", text: "no heartbeat yet" },
  updating: { tone: "busy", icon: "◐", text: "in progress" },
  paused: { tone: "busy", icon: "❚❚", text: "paused" },
  awaitingRetry: { tone: "busy", icon: "↻", text: "awaiting retry" },
  postponed: { tone: "busy", icon: "◷", text: "postponed" },
  rolledBack: { tone: "bad", icon: "↩", text: "rolled back" },
  pending: { tone: "neutral", icon: "○", text: "not updated" },
  updated: { tone: "good", icon: "✓", text: "updated" },
  reachable: { tone: "good", icon: "●", text: "no errors" },
};

// The values of ReportOutcome that say more than the state.
export const OUTCOMES = {
  Accepted: "assignment accepted",
  ManagedByGitOps: "reverted by GitOps",
  UpdateBlocked: "update blocked",
  PreviousChanged: "changed before the update",
  WorkloadMissing: "workload missing",
  Rejected: "rejected by the API server",
  Reverted: "rolled back by the agent",
  Drifted: "drifted",
  Contended: "field manager conflict",
  HookFailed: "hook failed",
  Withdrawn: "withdrawn",
};

const PHASES = {
  Pending: { tone: "neutral", icon: "○" },
  Progressing: { tone: "busy", icon: "◐" },
  Verifying: { tone: "busy", icon: "◔" },
  Paused: { tone: "busy", icon: "❚❚" },
  Holding: { tone: "bad", icon: "▲" },
  RollingBack: { tone: "bad", icon: "↩" },
  RolledBack: { tone: "bad", icon: "↩" },
  Succeeded: { tone: "good", icon: "✓" },
  Failed: { tone: "bad", icon: "✕" },
};
// The API reports a wait for approval as Holding, but it is a planned stop and not an error.
const AWAITING_APPROVAL = { tone: "busy", icon: "◔", text: "Awaiting approval" };
// The phase stays Succeeded when a failure in the rollback window is only reported.
const DEGRADED = { tone: "bad", icon: "▲", text: "Succeeded, degraded" };
// Only the health of the pods was checked, so this is not green.
const NOT_MEASURED = { tone: "neutral", icon: "✓", text: "Succeeded, not measured" };

// A title for each value of status.waitingOn.reason (see `WaitingOn` in rollout-core).
const WAITING_TITLES = {
  Withdrawal: "Withdrawing assignments",
  ArtifactUnavailable: "Artifact unavailable",
  StrategyMissing: "Strategy not found",
  StrategyInvalid: "Invalid strategy",
  StrategyNotAllowed: "Strategy not allowed",
  PayloadTooLarge: "Payload too large",
  Invalid: "Invalid spec",
  HubRestored: "Hub restored from a backup",
  StoreRebuilt: "Controller store rebuilt",
  NoPayload: "Nothing to roll out",
  TargetMissing: "Target cluster not found",
  NoMembersSelected: "No clusters selected",
  VariantMissing: "Cluster matches no variant",
  StageBusy: "Waiting for the stage to be free",
  StageEmpty: "Stage has no clusters",
  DependencyNotReady: "Waiting for a dependency",
  DependencyMissing: "Dependency not found",
  DependencyFailed: "Dependency failed",
  DependencyCycle: "Dependency cycle",
  DegradedAfterSuccess: "Degraded after success",
  Conflicted: "Conflict with another rollout",
  Quarantined: "Revision quarantined",
  RetryRequired: "Rolled back, but the cause may be elsewhere",
  EarlierRevisionRejected: "Earlier revision rejected",
  StageFailed: "Accepted revision failed on further clusters",
  RollbackIncomplete: "Rollback incomplete",
  Rollback: "Rolling back",
  MemberRollback: "Rolling back a cluster",
  MemberRetry: "Retrying a cluster",
  BaselineFailing: "Cluster is failing without the release",
  Paused: "Paused by a user",
  HubUnreachable: "Hub unreachable",
  ProgressDeadlineExceeded: "Progress deadline exceeded",
  WorkloadMissing: "Workload missing",
  Rejected: "Change rejected",
  MemberFailed: "Cluster failed",
  MemberUnhealthy: "Cluster no longer healthy",
  MemberDisrupted: "Waiting for pods after scaling or replacement",
  ClusterMismatch: "Wrong or duplicate cluster",
  MemberUnreachable: "Cluster unreachable",
  Cordoned: "Clusters cordoned",
  NoRequestMetrics: "No request metrics",
  PodCanaryUnsupported: "Pod canary not possible",
  PodCanaryNoTraffic: "Too few requests reach the canary pods",
  TrafficDropped: "Traffic dropped",
  SlowerThanBaseline: "Slower than before",
  EarlierStageFailing: "Earlier stage failing",
  RollbackBlocked: "Rollback would fail",
  WindowClosed: "Waiting for a deployment window",
  Frozen: "Updates frozen",
  PolicyUnreadable: "Policy cannot be read",
  AgentTooOld: "Agent too old",
  CatchUpHeld: "Catch-up on hold",
  Deferred: "Update deferred",
  Observation: "Waiting for clusters to report their state",
  ManagedByGitOps: "Workload managed by GitOps",
  UpdateBlocked: "Update blocked",
  MemberHealth: "Waiting for clusters to become healthy",
  Pause: "Pause between steps",
  Approval: "Waiting for approval",
  Soak: "Soak after the last step",
  SourceMissing: "Analysis source not found",
  SourceNotAllowed: "Analysis source not allowed",
  TemplateMissing: "Analysis template not found",
  TemplateInvalid: "Analysis template invalid",
  ArgumentMissing: "Analysis argument missing",
  Measurement: "Waiting for measurements",
  GateFailed: "Gate failed",
  GateInconclusive: "Gate inconclusive",
  GateNoData: "Gate has no data",
  GateUnconfigured: "No metric source configured",
  PlaceholderUnresolved: "A variable or query placeholder has no value",
  QueryRejected: "Metric rejected in the preflight",
  SourceUnreachable: "Source unreachable in the preflight",
  ControlGroupDegraded: "Control group degraded",
  Decision: "Waiting for the controller",
};

const isDegraded = ({ waitingOn }) => waitingOn?.reason === "DegradedAfterSuccess";

export const waitingTitle = (waiting) => (waiting ? WAITING_TITLES[waiting.reason] ?? sentenceCase(waiting.reason) : "");

function phaseStyle(data) {
  if (isDegraded(data)) return DEGRADED;
  if (data.phase === "Succeeded" && data.notMeasured) return NOT_MEASURED;
  return PHASES[data.phase] ?? { tone: "neutral", icon: "○" };
}

export function phaseBadge(data) {
  const awaitsApproval = data.state === "approval" || (data.phase === "Holding" && data.waitingOn?.reason === "Approval");
  const phase = awaitsApproval ? AWAITING_APPROVAL : phaseStyle(data);
  const paused = data.paused && data.phase !== "Paused" ? ", paused" : "";
  const { tone, icon } = data.state === "attention" && phase.tone !== "bad" ? { tone: "bad", icon: "▲" } : phase;
  return element("span", `phase tone-${tone}`, `${icon} ${phase.text ?? sentenceCase(data.phase ?? "New")}${paused}`);
}

export function stateLabel(state, className = "state") {
  const { tone, icon, text } = STATES[state];
  return element("span", `${className} tone-${tone}`, `${icon} ${sentenceCase(text)}`);
}

// Returns the states that occur in `counts`, most urgent first.
export const statesIn = (counts) => Object.keys(STATES).filter((state) => counts[state]);

export function describeStates(counts) {
  const describe = (state) => `${counts[state]} ${state === "attention" && counts[state] > 1 ? "need attention" : STATES[state].text}`;
  return statesIn(counts).map(describe).join(", ");
}

// Returns the most common versions of a group and the remainder, as [text, clusters].
export function versionsIn({ versions, total }) {
  const others = versions.reduce((rest, [, count]) => rest - count, total);
  return [...versions.map(([version, count]) => [version ?? "unknown", count]), ...(others > 0 ? [["others", others]] : [])];
}

export function groupName(grouping, value) {
  return value || (grouping === "stage" ? "No stage" : "No label");
}
