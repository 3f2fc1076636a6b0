// The logs of a service, with a search on the nodes.

import type { VNode } from "preact";
import { useMemo, useRef, useState } from "preact/hooks";
import { Choice, Search } from "../../components/controls";
import { counted, sentence, time } from "../../format";
import { parameter, setParameters } from "../../router";
import { nameOfNode, type ServiceView } from "../../state/cluster";
import { MOST_LINES, useLog, type Line, type Log } from "../../state/logs";
import { objects } from "../../state/store";
import { PERIOD_OPTIONS, PERIODS } from "./timeline";

const FIRST_LINES = 500;
const DEFAULT_PERIOD = "24h";

export function Logs({ view }: { view: ServiceView }) {
  const grep = parameter("q");
  const [from = 0, to = 0] = ["from", "to"].map((name) => Number(/^\d{1,15}$/.exec(parameter(name)) ?? 0));
  const isRange = from > 0 && to > from;
  const period =
    parameter("period") === "all" || PERIODS.has(parameter("period")) ? parameter("period") : DEFAULT_PERIOD;
  const [most, setMost] = useState(FIRST_LINES);
  // Nodes apply `tail` before the search, so a search is bounded by time instead.
  const searchedSince = useMemo(
    () => Math.max(0, Date.now() - (PERIODS.get(period)?.ms ?? Infinity)),
    [grep, period],
  );
  const tail = useMemo(() => Math.ceil((most + 1) / Math.min(10, Math.max(1, view.cells.length))), [most]);
  const bounds = isRange
    ? { tail: -1, sinceMs: from, untilMs: to }
    : grep
      ? { tail: -1, sinceMs: searchedSince }
      : { tail, sinceMs: 0 };
  const query = { serviceId: view.id, grep, ...bounds };
  const log = useLog(query);
  const empty = grep
    ? `No line contains “${grep}”. The search is case-sensitive.`
    : isRange
      ? "No lines in this period."
      : "No lines yet. New ones appear here.";
  return (
    <>
      <div class="toolbar">
        <Search label="Search the logs" delayMs={300} />
        {isRange ? (
          <button onClick={() => setParameters({ from: "", to: "" })} title="Follow new lines again">
            {time(from, true)} to {time(to, true)} ×
          </button>
        ) : (
          grep && (
            <Choice
              label="Period"
              name="period"
              value={period}
              options={[...PERIOD_OPTIONS, ["all", "All logs"]]}
            />
          )
        )}
      </div>
      {[log.error ?? [], log.warnings].flat().map((text) => (
        <p key={text} class="note warning">
          {sentence(text)}
        </p>
      ))}
      <Lines
        key={JSON.stringify([grep, from, to, period])}
        log={log}
        grep={grep}
        most={most}
        empty={log.error ? "The logs cannot be read now." : empty}
        onMore={
          most < MOST_LINES && log.lines.length >= (query.tail < 0 ? most + 1 : query.tail)
            ? () => setMost(Math.min(MOST_LINES, 4 * most))
            : undefined
        }
      />
    </>
  );
}

interface LinesProps {
  log: Log;
  grep: string;
  most: number;
  empty: string;
  onMore?: () => void;
}

/** Follows the newest line, and stands still while the user has scrolled up. */
function Lines({ log, grep, most, empty, onMore }: LinesProps) {
  const scroller = useRef<HTMLDivElement>(null);
  const [pausedAtNs, setPausedAtNs] = useState<bigint | undefined>(undefined);
  const frozen = useRef<Line[]>([]);
  // An unchanged node is not compared again.
  const rows = useMemo(() => new WeakMap<Line, VNode>(), []);
  const rowOf = (line: Line) =>
    rows.get(line) ??
    rows
      .set(line, <Row key={`${line.taskId} ${line.atNs} ${line.number}`} line={line} grep={grep} />)
      .get(line);
  const upToPause =
    pausedAtNs === undefined ? log.lines : log.lines.filter((line) => line.atNs <= pausedAtNs);
  // A flood pushes the paused lines out of the log, but not off the screen.
  if (pausedAtNs === undefined || upToPause.length > frozen.current.length) frozen.current = upToPause;
  const unseen = log.lines.length - upToPause.length;
  // The scroller is reversed: 0 is its end.
  const onScroll = (element: HTMLElement) =>
    setPausedAtNs(element.scrollTop > -4 ? undefined : (pausedAtNs ?? log.lines.at(-1)?.atNs));
  return (
    <div class="panel log">
      <div
        ref={scroller}
        class="scroller"
        role="log"
        aria-live="off"
        aria-label="Logs"
        tabIndex={0}
        onScroll={(event) => onScroll(event.currentTarget)}
      >
        <div class="lines">
          {onMore && <button onClick={onMore}>Show earlier lines</button>}
          {frozen.current.slice(-most).map(rowOf)}
          {frozen.current.length === 0 && <p class="note">{log.isLoading ? "Loading…" : empty}</p>}
        </div>
      </div>
      {pausedAtNs !== undefined && (
        <button class="resume" onClick={() => scroller.current?.scrollTo(0, 0)}>
          {unseen > 0 ? counted(unseen, "new line") : "Go to the end"} ↓
        </button>
      )}
    </div>
  );
}

function Row({ line, grep }: { line: Line; grep: string }) {
  const slot = objects.peek()?.tasks.get(line.taskId)?.slot;
  const parts = grep ? line.text.split(grep) : [line.text];
  return (
    <div class={line.isError ? "line stderr" : "line"}>
      <time>{time(line.atNs / 1_000_000n, true)}</time>
      <span class="source" title={`Task ${line.taskId}`}>
        {slot ? `#${slot} ` : ""}
        {nameOfNode(line.nodeId)}
      </span>
      <span class="text">
        {parts.flatMap((part, at) => (at === 0 ? [part] : [<mark key={at}>{grep}</mark>, part]))}
      </span>
    </div>
  );
}
