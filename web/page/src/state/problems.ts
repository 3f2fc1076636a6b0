// What needs attention. The page only chooses the objects that are worth a call; the managers decide, and give the reasons.

import { computed, signal } from "@preact/signals";
import { control, isPermitted, unary } from "../connection/api";
import { repeat } from "../connection/polling";
import { groupBy } from "../format";
import { Rollout_State, type Finding, type Rollout } from "../gen/control_pb";
import { alerts, EXPLAINED, hasAlerts } from "./alerts";
import { isShort, nodePath, nodes, servicePath, services, type NodeView, type ServiceView } from "./cluster";
import { freshness, revisions } from "./store";
import { failuresOf, hasFailed } from "./tasks";

export type Reason = Pick<Finding, "topic" | "subject" | "text" | "details" | "remedies">;

export interface Problem {
  id: string;
  kind: "service" | "node" | "cluster";
  name: string;
  path?: string;
  headline: string;
  isFailure: boolean;
  since?: number;
  reasons: Reason[];
  /** The task that has failed last, if failures are among the reasons. */
  failedTaskId?: string;
}

/** The managers' last answer about a service or node. */
interface Diagnosis {
  revision: number;
  at: number;
  reasons: Reason[];
}

/** Least time between two calls about an object that has changed, and about one that has not. Both grow with each ten problems. */
const CHANGED_MS = 1000;
const UNCHANGED_MS = 5000;
/** Time after which a round shows what it has. */
const ROUND_MS = 500;
/** Time after a change in which tasks may wait, unless the managers report that the change has failed. */
const SETTLING_MS = 60_000;

const diagnoses = signal(new Map<string, Diagnosis>());
/** False until the first answers have arrived, so that the page does not claim too early that all is well. */
export const isDiagnosed = signal(false);

const plain = (topic: string, text: string, details: string[] = []): Reason => ({
  topic,
  subject: "",
  text,
  details,
  remedies: [],
});

function headlineOf(view: ServiceView): string {
  const { runningTasks = 0n, desiredTasks = 0n } = view.counts ?? {};
  if (!view.isJob && runningTasks < desiredTasks)
    return runningTasks === 0n ? "is not running" : `has ${runningTasks} of ${desiredTasks} tasks`;
  return diagnoses.value.get(view.id)?.reasons[0]?.topic === "failed" ? "is failing" : "needs attention";
}

function culpritOf(view: ServiceView): string | undefined {
  const reasons = diagnoses.value.get(view.id)?.reasons.filter((reason) => reason.topic === "failed") ?? [];
  // A failure of the past explains no closed port.
  const isNamed = (error: string) =>
    reasons.some(({ text, details }) => [text, ...details].join().includes(error));
  return reasons.length > 0
    ? failuresOf(view).find((task) => task.status?.err && isNamed(task.status.err))?.id
    : undefined;
}

export const problems = computed((): Problem[] => {
  // A node raises the alert about a closed port, which is already among the details of its service.
  const details = new Set(
    [...diagnoses.value.values()].flatMap((one) => one.reasons.flatMap((reason) => reason.details)),
  );
  const distinct = alerts.value.filter((alert) => !details.has(alert.text.replace(": ", " ")));
  const bySubject = groupBy(distinct, (alert) => alert.subject);
  const problem = (head: Omit<Problem, "reasons" | "isFailure">): Problem[] => {
    const found = diagnoses.value.get(head.id)?.reasons ?? [];
    const own = bySubject.get(head.id) ?? [];
    bySubject.delete(head.id);
    const more = own.filter((alert) => found.length === 0 || !EXPLAINED.includes(alert.kindName));
    const reasons = [...found, ...more.map((alert) => plain("alert", alert.text))];
    const since =
      head.since ?? (own.length > 0 ? Math.min(...own.map((alert) => Number(alert.sinceMs))) : undefined);
    const isFailure = reasons.some((reason) => reason.topic === "failed") || head.since !== undefined;
    return reasons.length > 0 ? [{ ...head, since, isFailure, reasons }] : [];
  };
  const ofNodes = nodes.value.flatMap(({ id, name, reference, node, isReady }) => {
    const since = isReady ? undefined : Number(node.status?.sinceMs);
    return problem({
      id,
      kind: "node",
      name,
      path: nodePath(reference),
      headline: isReady ? "needs attention" : "is down",
      since,
    });
  });
  const ofServices = services.value.flatMap((view) =>
    problem({
      id: view.id,
      kind: "service",
      name: view.name,
      path: servicePath(view.name),
      headline: headlineOf(view),
      failedTaskId: culpritOf(view),
    }),
  );
  const others = [...bySubject.values()].flat().map((alert): Problem => ({
    id: `${alert.kind} ${alert.subject}`,
    kind: "cluster",
    name: alert.name || "Cluster",
    headline: alert.kindName.replaceAll("-", " "),
    isFailure: false,
    since: Number(alert.sinceMs),
    reasons: [plain("alert", alert.text)],
  }));
  // Services come last: they have a list of their own if there are too many.
  return [...ofNodes, ...others, ...ofServices];
});

export const problemById = computed(() => new Map(problems.value.map((problem) => [problem.id, problem])));

export function followProblems(): void {
  void repeat(250, async () => {
    if (freshness.peek().state === "loading") return;
    const isComplete = await diagnose(freshness.peek().state !== "live");
    isDiagnosed.value ||= isComplete && hasAlerts.value;
  });
}

/** Makes one call at a time, because a manager only answers two. Returns true if every suspect has an answer. */
async function diagnose(stale: boolean): Promise<boolean> {
  const texts = nodes
    .peek()
    .flatMap((view) => view.entry?.networkProblems.map((problem) => problem.text) ?? []);
  const isUnwell = (view: ServiceView) =>
    isShort(view) || texts.some((text) => text.includes(` ${view.name}.`));
  const suspect = (view: ServiceView, isUrgent: boolean) => ({
    id: view.id,
    isUrgent,
    explain: () => ofService(view, stale),
  });
  const suspects = [
    ...nodes
      .peek()
      .filter((view) => !view.isReady || view.node.description?.diskError)
      .map((view) => ({ id: view.id, isUrgent: true, explain: () => ofNode(view, stale) })),
    ...services
      .peek()
      .filter(isUnwell)
      .map((view) => suspect(view, true)),
    ...services
      .peek()
      .filter((view) => !isUnwell(view) && view.tasks.some(hasFailed))
      .map((view) => suspect(view, false)),
  ];
  const known = diagnoses.peek();
  const ids = new Set(suspects.map(({ id }) => id));
  const next = new Map([...known].filter(([id]) => ids.has(id)));
  const slowdown = Math.ceil(suspects.filter(({ isUrgent }) => isUrgent).length / 10) || 1;
  const due = suspects.filter(({ id, isUrgent }) => {
    const last = known.get(id);
    if (!last) return true;
    const mayChange = isUrgent || last.reasons.length > 0;
    const pause =
      last.revision !== (revisions.get(id) ?? 0) ? CHANGED_MS : mayChange ? UNCHANGED_MS : Infinity;
    return Date.now() - last.at >= pause * slowdown;
  });
  const end = Date.now() + ROUND_MS;
  for (const { id, explain } of due.sort((a, b) => (known.get(a.id)?.at ?? 0) - (known.get(b.id)?.at ?? 0))) {
    const revision = revisions.get(id) ?? 0;
    const reasons = await explain().catch(() => undefined);
    // After an error the last reasons stay, and the call is repeated.
    next.set(id, {
      revision: reasons ? revision : -1,
      at: Date.now(),
      reasons: reasons ?? known.get(id)?.reasons ?? [],
    });
    if (Date.now() >= end) break;
  }
  if (due.length > 0 || next.size < known.size) diagnoses.value = next;
  return next.size === ids.size;
}

async function findings(kind: string, reference: string, stale: boolean): Promise<Finding[]> {
  const response = await unary(control.getReasons, { kind, reference }, { stale });
  return response.findings.filter((finding) => finding.isProblem);
}

async function ofNode({ id, name, node }: NodeView, stale: boolean): Promise<Reason[]> {
  if (!isPermitted(control.getReasons))
    return [plain("waits", node.description?.diskError || node.status?.message || "it does not answer")];
  // The others are about services, which have their own cards.
  return (await findings("node", id, stale)).filter((finding) => finding.subject === name);
}

async function ofService(view: ServiceView, stale: boolean): Promise<Reason[]> {
  const rollout = (await unary(control.getService, { reference: view.id }, { stale })).entry?.rollout;
  if (!isPermitted(control.getReasons)) return ofRollout(view, rollout, stale);
  const found = await findings("service", view.id, stale);
  const failures = found.filter((finding) => finding.topic === "failed");
  const isNew = view.isUpdating || Date.now() - Number(view.service.meta?.updatedAtMs) < SETTLING_MS;
  // A task on a node that is down is that node's problem, as long as the service has all that it needs.
  if ((rollout?.state === Rollout_State.IN_PROGRESS && isNew) || !isShort(view)) return failures;
  // The delay before each restart would come and go, and adds nothing to the failure.
  const addsNothing = ({ subject, details, remedies }: Finding) =>
    details.length + remedies.length === 0 && failures.some((failure) => failure.subject === subject);
  return [...failures, ...found.filter((finding) => finding.topic !== "failed" && !addsNothing(finding))];
}

/** Returns the reasons for a user of single stacks, who may not call `GetReasons`. */
async function ofRollout(view: ServiceView, rollout: Rollout | undefined, stale: boolean): Promise<Reason[]> {
  // A task that keeps failing runs for a moment after each restart.
  if (rollout?.state === Rollout_State.IN_PROGRESS) return diagnoses.peek().get(view.id)?.reasons ?? [];
  if (!rollout || [Rollout_State.SUCCEEDED, Rollout_State.ROLLED_BACK].includes(rollout.state)) return [];
  if (rollout.state !== Rollout_State.NO_NODE || !rollout.taskId) return [plain("failed", rollout.message)];
  const { unfitNodes } = await unary(control.getTask, { reference: rollout.taskId }, { stale });
  const details = [...groupBy(unfitNodes, (node) => node.reason)].map(
    ([reason, unfit]) => `${unfit.map((node) => node.nodeName).join(", ")}: ${reason}`,
  );
  return [plain("waits", rollout.message, details)];
}
