// Reads of logs that end: the context of a line, and a download.

import { control, stream } from "../connection/api";
import type { LogLine } from "../gen/node_pb";
import { nameOfNode } from "./cluster";
import { fullText, hasText, lineOf, requestOf, type Line, type Query } from "./logs";
import { objects } from "./store";

/** Lines before and after a hit. */
const CONTEXT_LINES = 50;
/** Nodes select lines by time, so the lines before a hit are looked for in growing periods. */
const CONTEXT_PERIODS_MS = [1000, 60_000, 3_600_000, Infinity];
const MOST_DOWNLOAD_BYTES = 100_000_000;

/** Passes on lines in the order of their times, until `onLine` returns false. Returns the warnings. */
async function read(query: Query, abort: AbortSignal, onLine: (line: LogLine) => boolean): Promise<string[]> {
  const [enough, warnings] = [new AbortController(), [] as string[]];
  await stream(
    control.logs,
    requestOf(query, false),
    ({ message }) => {
      if (message.case === "warning") warnings.push(message.value);
      if (message.case === "line" && hasText(message.value, query.grep) && !onLine(message.value))
        enough.abort();
    },
    { abort: AbortSignal.any([abort, enough.signal]) },
  ).catch((error: unknown) => {
    if (!enough.signal.aborted) throw error;
  });
  return warnings;
}

/** Returns the lines of its task before and after a line, with that line. */
export async function linesAround(hit: Line, abort: AbortSignal): Promise<Line[]> {
  let [before, after]: [LogLine[], LogLine[]] = [[], []];
  for (const periodMs of CONTEXT_PERIODS_MS) {
    [before, after] = [[], []];
    const sinceMs = Math.max(0, Number(hit.atNs / 1_000_000n) - periodMs);
    const query = { serviceIds: [], taskId: hit.taskId, grep: "", tail: -1, sinceMs };
    let isPassed = false;
    const [warning] = await read(query, abort, (line) => {
      // Lines of one write have the same time.
      isPassed ||= line.atNs > hit.atNs || (line.atNs === hit.atNs && lineOf(line, 0).text === hit.text);
      (isPassed ? after : before).push(line);
      if (before.length > CONTEXT_LINES) before.shift();
      return after.length <= CONTEXT_LINES;
    });
    if (warning !== undefined) throw new Error(warning);
    if (before.length === CONTEXT_LINES) break;
  }
  return [...before, ...after].map(lineOf);
}

/** Returns the lines of a query as the parts of a file, and the reasons why some are missing. */
export async function wholeLog(query: Query, abort: AbortSignal, onProgress: (bytes: number) => void) {
  const parts: Blob[] = [];
  let [rest, size] = ["", 0];
  const warnings = await read(query, abort, (line) => {
    const atMs = Number(line.atNs / 1_000_000n);
    if (atMs > (query.untilMs ?? Infinity)) return false;
    const task = objects.peek()?.tasks.get(line.taskId);
    const name = [task?.serviceAnnotations?.name, task?.slot, line.taskId.slice(0, 12)]
      .filter(Boolean)
      .join(".");
    rest += `${new Date(atMs).toISOString()} ${name}@${nameOfNode(line.nodeId)} | ${fullText(line.data)}\n`;
    if (rest.length > 1 << 20) {
      parts.push(new Blob([rest]));
      onProgress((size += rest.length));
      rest = "";
    }
    return size < MOST_DOWNLOAD_BYTES;
  });
  if (size >= MOST_DOWNLOAD_BYTES)
    warnings.push(
      "the download has only the first 100 MB: select a task or a period, or use `swarmctl service logs`",
    );
  return { parts: [...parts, rest], warnings };
}
