// What needs attention. The managers decide and give the reasons; the page only arranges them.

import { computed, signal } from "@preact/signals";
import { control, unary } from "../connection/api";
import { readChecks } from "../connection/commands";
import { messageOf, repeat, sleep } from "../connection/polling";
import { session } from "../connection/socket";
import { groupBy } from "../format";
import { Verdict_Health, type Finding, type Verdict } from "../gen/control_pb";
import { alerts, hasAlerts } from "./alerts";
import { nodePath, nodes, servicePath, services, type NodeView, type ServiceView } from "./cluster";
import { changeCount, freshness } from "./store";

export type Reason = Pick<Finding, "subject" | "text" | "details" | "remedies">;

export interface Problem {
  id: string;
  kind: "service" | "node" | "cluster";
  name: string;
  path?: string;
  headline: string;
  isFailure: boolean;
  since?: number;
  reasons: Reason[];
  /** The task whose failure is the cause. */
  failedTaskId?: string;
}

/** Least time between two calls after a change of the cluster, and without one. */
const CHANGED_MS = 500;
const UNCHANGED_MS = 3000;
/** In a large cluster, the pause is this multiple of the time that the managers needed. */
const PAUSE_FACTOR = 5;
const MOST_NODES = 20;
const OUTAGE_POLL_MS = 5000;

/** By the ID of the service. Undefined until the first answer, so that the page does not claim too early that all is well. */
export const verdicts = signal<Map<string, Verdict>>();
/** Why the last call for the verdicts has failed. */
export const verdictError = signal<string>();
export const isDiagnosed = computed(() => verdicts.value !== undefined && hasAlerts.value);

const nodeReasons = signal(new Map<string, Reason[]>());
/** What `swarmctl check` reports of the managers while there is no leader. */
const outage = signal<Reason[]>([]);

const plain = (text: string, details: string[] = []): Reason => ({
  subject: "",
  text,
  details,
  remedies: [],
});

function headlineOf({ health, runningTasks, wantedTasks }: Verdict, { isJob }: ServiceView): string {
  if (health === Verdict_Health.FAILED) return isJob ? "has failed" : "is down";
  return runningTasks < wantedTasks ? `has ${runningTasks} of ${wantedTasks} tasks` : "is degraded";
}

function ofService(view: ServiceView, more: Reason[]): Problem[] {
  const verdict = verdicts.value?.get(view.id);
  const head = { id: view.id, kind: "service" as const, name: view.name, path: servicePath(view.name) };
  if (verdict?.health !== Verdict_Health.FAILED && verdict?.health !== Verdict_Health.DEGRADED)
    return more.length > 0 ? [{ ...head, headline: "needs attention", isFailure: false, reasons: more }] : [];
  const { health, findings, cause, sinceMs, failedTaskId } = verdict;
  return [
    {
      ...head,
      headline: headlineOf(verdict, view),
      isFailure: health === Verdict_Health.FAILED || failedTaskId !== "",
      since: Number(sinceMs),
      reasons: [...(findings.length > 0 ? findings : [plain(cause)]), ...more],
      failedTaskId,
    },
  ];
}

function ofNode({ id, name, reference, node, isReady }: NodeView, more: Reason[]): Problem[] {
  const reasons = [...(nodeReasons.value.get(id) ?? []), ...more];
  const headline = isReady ? "needs attention" : "is down";
  const since = isReady ? undefined : Number(node.status?.sinceMs);
  const path = nodePath(reference);
  return reasons.length > 0
    ? [{ id, kind: "node", name, path, headline, isFailure: !isReady, since, reasons }]
    : [];
}

export const problems = computed((): Problem[] => {
  const isExplained = (kind: string, id: string) => kind === "node-down" && nodeReasons.value.has(id);
  const bySubject = groupBy(
    alerts.value.filter((alert) => !isExplained(alert.kindName, alert.subject)),
    (alert) => alert.subject,
  );
  const take = (id: string) => {
    const own = bySubject.get(id) ?? [];
    bySubject.delete(id);
    return own.map((alert) => plain(alert.text));
  };
  const ofNodes = nodes.value.flatMap((view) => ofNode(view, take(view.id)));
  const ofServices = services.value.flatMap((view) => ofService(view, take(view.id)));
  const others = [...bySubject.values()].flat().map((alert): Problem => ({
    id: `${alert.kind} ${alert.subject}`,
    kind: "cluster",
    name: alert.name || "Cluster",
    headline: alert.kindName.replaceAll("-", " "),
    isFailure: false,
    since: Number(alert.sinceMs),
    reasons: [plain(alert.text)],
  }));
  const reasons = freshness.value.state === "outdated" ? outage.value : [];
  const ofManagers: Problem[] =
    reasons.length > 0
      ? [
          {
            id: "managers",
            kind: "cluster",
            name: "Managers",
            headline: "need attention",
            isFailure: true,
            reasons,
          },
        ]
      : [];
  // Services come last: they have a list of their own if there are too many.
  return [...ofManagers, ...ofNodes, ...others, ...ofServices];
});

export const problemById = computed(() => new Map(problems.value.map((problem) => [problem.id, problem])));

export function followProblems(): void {
  let last = { changes: -1, endedAt: 0, took: 0 };
  void repeat(250, async () => {
    const { state } = freshness.peek();
    const [changes, startedAt] = [changeCount(), Date.now()];
    const pause = Math.max(changes === last.changes ? UNCHANGED_MS : CHANGED_MS, PAUSE_FACTOR * last.took);
    if (state === "loading" || startedAt - last.endedAt < pause) return;
    try {
      await diagnose(state !== "live");
      verdictError.value = undefined;
      last = { changes, endedAt: Date.now(), took: Math.min(Date.now() - startedAt, UNCHANGED_MS) };
    } catch (error) {
      verdictError.value = messageOf(error);
      last = { changes: -1, endedAt: Date.now(), took: 0 };
    }
  });
  void repeat(250, async () => {
    if (freshness.peek().state !== "outdated") {
      if (outage.peek().length > 0) outage.value = [];
      return;
    }
    const checks = await readChecks(AbortSignal.timeout(30_000)).catch(() => []);
    outage.value = checks
      .filter(({ Check, Result }) => Check === "managers" && Result === "wrong")
      .map(({ Node, Found, Remedy }) => ({
        ...plain(Found, Remedy ? [`Remedy: ${Remedy}`] : []),
        subject: Node,
      }));
    await sleep(OUTAGE_POLL_MS);
  });
}

/** Makes one call at a time, because a manager only answers two. */
async function diagnose(stale: boolean): Promise<void> {
  const listed = await unary(control.listVerdicts, {}, { stale });
  const suspects = nodes.peek().filter((view) => !view.isReady || view.node.description?.diskError);
  const reasons = new Map<string, Reason[]>();
  for (const [at, view] of suspects.entries())
    reasons.set(view.id, await explain(view, stale, at < MOST_NODES && session.peek()?.stacks.length === 0));
  nodeReasons.value = reasons;
  verdicts.value = new Map(listed.verdicts.map((verdict) => [verdict.serviceId, verdict]));
}

async function explain({ id, name, node }: NodeView, stale: boolean, mayCall: boolean): Promise<Reason[]> {
  const request = { kind: "node", reference: id };
  const answer = mayCall
    ? await unary(control.getReasons, request, { stale }).catch(() => undefined)
    : undefined;
  if (!answer) return [plain(node.description?.diskError || node.status?.message || "it does not answer")];
  // The others are about services, which have their own cards.
  return answer.findings.filter((finding) => finding.isProblem && finding.subject === name);
}
