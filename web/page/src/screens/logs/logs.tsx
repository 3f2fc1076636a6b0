// The logs of a service or a stack, with a search on the nodes.

import type { VNode } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { slotName } from "../../components/cells";
import { Choice, Search } from "../../components/controls";
import { messageOf } from "../../connection/polling";
import { download } from "../../download";
import { bytes, counted, sentence, time } from "../../format";
import { parameter, setParameters } from "../../router";
import { nameOfNode, type ServiceView } from "../../state/cluster";
import { wholeLog } from "../../state/log-reads";
import { MOST_LINES, useLog, type Line, type Log, type Query } from "../../state/logs";
import { stateOf } from "../../state/tasks";
import { PERIOD_OPTIONS, PERIODS } from "../service/timeline";
import { Context, Row } from "./row";

const FIRST_LINES = 500;
const DEFAULT_PERIOD = "24h";

/** Returns the tasks that may have logs, the newest of each slot first. */
function taskOptions(views: ServiceView[], chosen: string): [string, string][] {
  const all = views.flatMap(({ shortName, tasks }) =>
    tasks
      .filter((task) => task.nodeId)
      .reverse()
      .sort((a, b) => Number(a.slot - b.slot))
      .map((task): [string, string] => {
        const { isTerminal, name } = stateOf(task);
        const place = task.slot === 0n ? "" : ` on ${nameOfNode(task.nodeId)}`;
        const end = isTerminal ? `, ${name} ${time(task.meta?.updatedAtMs ?? 0, true)}` : "";
        return [task.id, `${shortName}.${slotName(task)}${place}${end}`];
      }),
  );
  const isListed = !chosen || all.some(([id]) => id === chosen);
  return [["", "All tasks"], ...all, ...(isListed ? [] : [[chosen, "A removed task"] as [string, string]])];
}

export function Logs({ name, views }: { name: string; views: ServiceView[] }) {
  const [grep, taskId] = [parameter("q"), parameter("task")];
  const [hit, setHit] = useState<Line>();
  const [downloadWarnings, setDownloadWarnings] = useState<string[]>([]);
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
  const sources = taskId ? 1 : views.reduce((sum, view) => sum + view.cells.length, 0);
  const tail = useMemo(() => Math.ceil((most + 1) / Math.min(10, Math.max(1, sources))), [most, taskId]);
  const bounds = isRange
    ? { tail: -1, sinceMs: from, untilMs: to }
    : grep
      ? { tail: -1, sinceMs: searchedSince }
      : { tail, sinceMs: 0 };
  const query = { serviceIds: views.map((view) => view.id), taskId, grep, ...bounds };
  const log = useLog(query);
  const empty = grep
    ? `No line contains “${grep}”.`
    : isRange
      ? "No lines in this period."
      : "No lines yet. New ones appear here.";
  return (
    <>
      <div class="toolbar">
        <Search label="Search the logs" delayMs={300} />
        <Choice label="Task" name="task" value={taskId} options={taskOptions(views, taskId)} />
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
        <Download name={name} query={{ ...query, tail: -1 }} onWarnings={setDownloadWarnings} />
      </div>
      {hit && <Context hit={hit} grep={grep} onClose={() => setHit(undefined)} />}
      {[...new Set([log.error ?? [], log.warnings, downloadWarnings].flat())].map((text) => (
        <p key={text} class="note warning">
          {sentence(text)}
        </p>
      ))}
      <Lines
        key={JSON.stringify([grep, taskId, from, to, period])}
        log={log}
        grep={grep}
        most={most}
        isMerged={views.length > 1}
        onContext={grep ? setHit : undefined}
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
  isMerged: boolean;
  onContext?: (line: Line) => void;
  onMore?: () => void;
}

/** Follows the newest line, and stands still while the user has scrolled up. */
function Lines({ log, grep, most, empty, isMerged, onContext, onMore }: LinesProps) {
  const scroller = useRef<HTMLDivElement>(null);
  const [pausedAtNs, setPausedAtNs] = useState<bigint | undefined>(undefined);
  const frozen = useRef<Line[]>([]);
  // An unchanged node is not compared again.
  const rows = useMemo(() => new WeakMap<Line, VNode>(), []);
  const rowOf = (line: Line) =>
    rows.get(line) ??
    rows
      .set(
        line,
        <Row
          key={`${line.taskId} ${line.atNs} ${line.number}`}
          line={line}
          grep={grep}
          isMerged={isMerged}
          onContext={onContext}
        />,
      )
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
    <div class={isMerged ? "panel log merged" : "panel log"}>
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

/** Saves all lines that the filters select, not only those on the screen. */
function Download({
  name,
  query,
  onWarnings,
}: {
  name: string;
  query: Query;
  onWarnings: (all: string[]) => void;
}) {
  const [running, setRunning] = useState<{ controller: AbortController; size: number }>();
  useEffect(() => () => running?.controller.abort(), [running?.controller]);
  const start = async () => {
    const controller = new AbortController();
    setRunning({ controller, size: 0 });
    onWarnings([]);
    try {
      const { parts, warnings } = await wholeLog(query, controller.signal, (size) =>
        setRunning({ controller, size }),
      );
      download(`${name}.log`, parts);
      onWarnings(warnings);
    } catch (error) {
      if (!controller.signal.aborted) onWarnings([`the download has failed: ${messageOf(error)}`]);
    }
    setRunning(undefined);
  };
  return running ? (
    <button onClick={() => setRunning(undefined)}>Cancel the download ({bytes(running.size)})</button>
  ) : (
    <button onClick={() => void start()}>Download</button>
  );
}
