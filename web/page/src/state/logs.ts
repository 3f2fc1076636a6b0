// The log lines of services, as they arrive.

import { useEffect, useState } from "preact/hooks";
import { control, stream } from "../connection/api";
import { messageOf, sleep } from "../connection/polling";
import type { LogsMessage } from "../gen/control_pb";
import type { LogLine } from "../gen/node_pb";
import { nameOfNode } from "./cluster";
import { freshness } from "./store";

export const MOST_LINES = 20_000;
const MOST_CHARACTERS = 4000;
/** Enough for the message above a short stack trace. */
const LAST_LINES = 8n;
const DRAW_MS = 100;
/** In a flood, drawing less often leaves the time for reading it. */
const FLOOD_LINES = 200;
const FLOOD_DRAW_MS = 1000;

export interface Line {
  /** Counts up in the order of arrival. */
  number: number;
  atNs: bigint;
  taskId: string;
  nodeId: string;
  isError: boolean;
  text: string;
}

export interface Query {
  serviceIds: string[];
  /** Empty: all tasks of the services. */
  taskId: string;
  /** In any letter case. */
  grep: string;
  /** Last lines of each task; -1: all. */
  tail: number;
  sinceMs: number;
  /** Undefined: follows new lines. */
  untilMs?: number;
}

export interface Log {
  /** By time. */
  lines: Line[];
  received: number;
  warnings: string[];
  error?: string;
  /** Nothing has arrived yet, and the nodes have had little time. */
  isLoading: boolean;
}

const decoder = new TextDecoder();
// Colors, cursor movements, titles and links of terminals. The nodes' search ignores them too.
// eslint-disable-next-line no-control-regex
const ESCAPES = /\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\r$/g;

export const fullText = (data: Uint8Array) => decoder.decode(data).replace(ESCAPES, "");

/** Repeats the search of the nodes, because older ones send all lines. */
export const hasText = ({ data }: LogLine, grep: string) =>
  !grep || fullText(data).toLowerCase().includes(grep.toLowerCase());

export function lineOf({ atNs, taskId, nodeId, stderr, data }: LogLine, number: number): Line {
  return { number, atNs, taskId, nodeId, isError: stderr, text: textOf(data) };
}

export function requestOf({ serviceIds, taskId, grep, tail, sinceMs }: Query, follow: boolean) {
  const options = { tail: BigInt(tail), sinceMs: BigInt(sinceMs), follow, stdout: true, stderr: true };
  return { ...(taskId ? { tasks: [taskId] } : { services: serviceIds }), grepAnyCase: grep, options };
}

function textOf(data: Uint8Array): string {
  const text = fullText(data.subarray(0, 4 * MOST_CHARACTERS));
  return text.length > MOST_CHARACTERS ? `${text.slice(0, MOST_CHARACTERS)} … (${data.length} bytes)` : text;
}

export async function lastLines(taskId: string, abort: AbortSignal): Promise<string[]> {
  const lines: string[] = [];
  const receive = ({ message }: LogsMessage) => {
    if (message.case === "line") lines.push(textOf(message.value.data).slice(0, 300));
  };
  await stream(
    control.logs,
    { tasks: [taskId], options: { tail: LAST_LINES, stdout: true, stderr: true } },
    receive,
    { abort },
  );
  return lines;
}

export function useLog(query: Query): Log {
  const initial = (): Log => ({ lines: [], received: 0, warnings: [], isLoading: true });
  const [log, setLog] = useState(initial);
  useEffect(() => {
    const controller = new AbortController();
    const current = initial();
    const started = Date.now();
    let isChanged = true;
    let drawn = { at: 0, received: 0 };
    const timer = setInterval(() => {
      if (current.isLoading && (current.received > 0 || Date.now() - started > 1500))
        [current.isLoading, isChanged] = [false, true];
      const isFlood = drawn.received > 0 && current.received - drawn.received > FLOOD_LINES;
      if (!isChanged || (isFlood && Date.now() - drawn.at < FLOOD_DRAW_MS)) return;
      isChanged = false;
      drawn = { at: Date.now(), received: current.received };
      trim(current);
      setLog({ ...current, lines: [...current.lines] });
    }, DRAW_MS);
    void read(query, current, () => (isChanged = true), controller);
    return () => {
      clearInterval(timer);
      controller.abort();
    };
  }, [JSON.stringify(query)]);
  return log;
}

function trim(log: Log): void {
  // Nodes send their lines independently. The sort is stable, and fast on a list that is almost sorted.
  log.lines = log.lines.sort((a, b) => Number(a.atNs - b.atNs)).slice(-MOST_LINES);
}

/** Reads into `log`, and continues after an error without repeating lines. */
async function read(query: Query, log: Log, changed: () => void, controller: AbortController): Promise<void> {
  const newest = new Map<string, bigint>();
  const untilNs = query.untilMs === undefined ? undefined : BigInt(query.untilMs) * 1_000_000n;
  let shown = new Map<string, bigint>();
  // A later line of a node ends the warnings that name it.
  let warnedAtNs = 0n;
  const receive = ({ message }: LogsMessage) => {
    changed();
    if (message.case === "warning") {
      log.warnings = [...new Set([...log.warnings, message.value])].slice(-3);
      warnedAtNs = BigInt(Date.now()) * 1_000_000n;
    }
    if (message.case !== "line" || message.value.atNs <= (shown.get(message.value.taskId) ?? -1n)) return;
    const { atNs, taskId, nodeId } = message.value;
    // Without `follow`, lines arrive in the order of their times.
    if (untilNs !== undefined && atNs > untilNs) {
      log.isLoading = false;
      controller.abort();
      return;
    }
    newest.set(taskId, atNs);
    if (log.warnings.length > 0 && atNs > warnedAtNs)
      log.warnings = log.warnings.filter((text) => !text.split(/[\s,:]+/).includes(nameOfNode(nodeId)));
    if (hasText(message.value, query.grep)) log.lines.push(lineOf(message.value, log.received++));
    // Timers are slow in hidden tabs.
    if (log.lines.length > 2 * MOST_LINES) trim(log);
  };
  const isStopped = () => controller.signal.aborted;
  while (!isStopped()) {
    shown = new Map(newest);
    // After an interruption: all lines since the newest one, with a margin for slower nodes.
    const resumeMs = Number([...shown.values()].reduce((a, b) => (a > b ? a : b), 0n) / 1_000_000n) - 10_000;
    const [tail, sinceMs] =
      shown.size > 0 ? [-1, Math.max(query.sinceMs, resumeMs)] : [query.tail, query.sinceMs];
    try {
      const request = requestOf({ ...query, tail, sinceMs }, untilNs === undefined);
      await stream(control.logs, request, receive, { abort: controller.signal });
      log.isLoading = false;
      changed();
      if (untilNs !== undefined) return;
    } catch (error) {
      if (!isStopped()) log.error = messageOf(error);
      changed();
    }
    do await sleep(1000);
    while (freshness.peek().state !== "live" && !isStopped());
    log.error = undefined;
    log.warnings = [];
    changed();
  }
}
