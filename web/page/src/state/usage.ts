// CPU and memory over time. Each node keeps its own history.

import { isPermitted, nodeApi, unary } from "../connection/api";
import { usePolled } from "../connection/polling";
import { groupBy } from "../format";
import type { GetMachineStateResponse, UsageSeries } from "../gen/reach_pb";
import { nodes } from "./cluster";
import { freshness, objects } from "./store";

export const MINUTE_MS = 60_000;
const POLL_MS = 30_000;
const NODE_TIMEOUT_MS = 5000;
const PARALLEL_NODES = 8;

/** Answers by the ID of the node. */
export interface FromNodes<T> {
  answers: Map<string, T>;
  /** Names of the nodes without an answer: sums are partial. */
  silent: string[];
}

function useNodes<T>(
  key: string,
  call: (node: string, abort: AbortSignal) => Promise<T>,
): FromNodes<T> | undefined {
  const ready = nodes.value.filter((view) => view.isReady).map((view) => view.id);
  const isLive = freshness.value.state === "live";
  return usePolled(`${key} ${String(isLive)} ${ready.join()}`, POLL_MS, async (abort) => {
    if (!isLive) throw new Error("nodes are called through the leader");
    const [answers, queue] = [new Map<string, T>(), [...ready]];
    const work = async () => {
      for (let id = queue.pop(); id !== undefined; id = queue.pop()) {
        const answer = await call(id, AbortSignal.any([abort, AbortSignal.timeout(NODE_TIMEOUT_MS)])).catch(
          () => undefined,
        );
        if (answer !== undefined) answers.set(id, answer);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_NODES }, work));
    const silent = nodes.peek().filter((view) => !answers.has(view.id));
    return { answers, silent: silent.map((view) => view.name) };
  }).value;
}

export interface History {
  stepMs: number;
  series: UsageSeries[];
}

/** Returns the history of one service, or without a name that of all tasks and of the nodes themselves. */
export function useHistory(lengthMs: number, service?: string): FromNodes<History> | undefined {
  return useNodes(`${lengthMs} ${service ?? ""}`, async (node, abort) => {
    const steps = service ? 120 : (objects.peek()?.tasks.size ?? 0) > 500 ? 12 : 60;
    const stepMs = Math.ceil(lengthMs / steps / MINUTE_MS) * MINUTE_MS;
    const request = {
      sinceMs: BigInt(Date.now() - lengthMs),
      stepMs: BigInt(stepMs),
      references: service ? [service] : [],
    };
    return { stepMs, series: (await unary(nodeApi.getUsageHistory, request, { node, abort })).series };
  });
}

export function useMachines(): Map<string, GetMachineStateResponse> | undefined {
  const get = (node: string, abort: AbortSignal) =>
    isPermitted(nodeApi.getMachineState)
      ? unary(nodeApi.getMachineState, {}, { node, abort })
      : Promise.reject(new Error("not permitted"));
  return useNodes("", get)?.answers;
}

export interface Sample {
  /** In cores. */
  cpu: number;
  memory: number;
}

/** Samples by the end of their step. */
export type Curve = Map<number, Sample>;

/** Returns the sum of the series with each key. */
export function curves(
  histories: Iterable<History>,
  key: (series: UsageSeries) => string,
): Map<string, Curve> {
  const groups = groupBy(
    [...histories].flatMap((history) => history.series),
    key,
  );
  return new Map([...groups].map(([name, group]) => [name, sum(group)]));
}

function sum(group: UsageSeries[]): Curve {
  const total: Curve = new Map();
  for (const slot of groupBy(group, (series) => series.name).values()) {
    // In the step of a restart, a slot has two tasks that never used their memory together.
    for (const [at, steps] of groupBy(
      slot.flatMap((series) => series.steps),
      (step) => Number(step.atMs),
    )) {
      const sample = total.get(at) ?? { cpu: 0, memory: 0 };
      const lengthMs = Math.max(1, ...steps.map((step) => Number(step.lengthMs)));
      sample.cpu += steps.reduce((cpuMs, step) => cpuMs + Number(step.cpuMs), 0) / lengthMs;
      sample.memory += Math.max(...steps.map((step) => Number(step.memoryBytes)));
      total.set(at, sample);
    }
  }
  return total;
}

/** Returns the ends of all steps in a period that ends now. */
export function stepsOf(lengthMs: number, stepMs: number, now: number): number[] {
  const last = Math.ceil(now / stepMs) * stepMs;
  const count = Math.ceil(lengthMs / stepMs) + 2;
  return Array.from({ length: count }, (_, at) => last - (count - 1 - at) * stepMs);
}

export const stepOf = (usage: FromNodes<History> | undefined) =>
  [...(usage?.answers.values() ?? [])][0]?.stepMs ?? MINUTE_MS;

/** Returns the newest sample, unless the tasks ended before the last steps. */
export function latest(curve: Curve | undefined, stepMs: number): Sample | undefined {
  const at = Math.max(...(curve?.keys() ?? []));
  return Date.now() - at < stepMs + 2 * MINUTE_MS ? curve?.get(at) : undefined;
}
