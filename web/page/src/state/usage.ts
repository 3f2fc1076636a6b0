// CPU and memory over time. Each node keeps its own history.

import { isPermitted, nodeApi, unary } from "../connection/api";
import { loadEach, usePolled } from "../connection/polling";
import { groupBy } from "../format";
import type { GetMachineStateResponse, UsageSeries } from "../gen/reach_pb";
import { nodes } from "./cluster";
import { freshness } from "./store";

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
const POLL_MS = 30_000;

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
    const answers = await loadEach(ready, abort, call);
    const silent = nodes.peek().filter((view) => !answers.has(view.id));
    return { answers, silent: silent.map((view) => view.name) };
  }).value;
}

export interface History {
  stepMs: number;
  series: UsageSeries[];
}

/** Returns the history of some services, or without a list that of all tasks and of the nodes themselves. */
export function useHistory(
  lengthMs: number,
  steps: number,
  services?: string[],
): FromNodes<History> | undefined {
  return useNodes(`${lengthMs} ${services?.join() ?? ""}`, async (node, abort) => {
    const stepMs = Math.ceil(lengthMs / steps / MINUTE_MS) * MINUTE_MS;
    if (services?.length === 0) return { stepMs, series: [] };
    const request = { sinceMs: BigInt(Date.now() - lengthMs), stepMs: BigInt(stepMs), references: services };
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
