// One time axis for a service: its versions, a lane for each slot, CPU and memory.

import { useMemo } from "preact/hooks";
import { describe, slotName } from "../../components/cells";
import { Chart } from "../../components/chart";
import { Choice } from "../../components/controls";
import { Partial } from "../../components/service-list";
import type { Version } from "../../connection/api";
import { bytes, groupBy, now, percent, time } from "../../format";
import type { Task } from "../../gen/objects_pb";
import { navigate, parameter } from "../../router";
import { servicePath, type ServiceView } from "../../state/cluster";
import { freshness, objects } from "../../state/store";
import { isWanted, lookOf, slotOf, stateOf, type Look } from "../../state/tasks";
import {
  curves,
  MINUTE_MS,
  stepOf,
  stepsOf,
  HOUR_MS,
  useHistory,
  type Curve,
  type Sample,
} from "../../state/usage";

export const PERIODS = new Map([
  ["15m", { label: "Last 15 minutes", ms: 15 * MINUTE_MS }],
  ["1h", { label: "Last hour", ms: HOUR_MS }],
  ["6h", { label: "Last 6 hours", ms: 6 * HOUR_MS }],
  ["24h", { label: "Last 24 hours", ms: 24 * HOUR_MS }],
]);
export const PERIOD_OPTIONS = [...PERIODS].map(([value, { label }]): [string, string] => [value, label]);

const MOST_LANES = 16;
/** Share of the axis that the label of a version needs. */
const LABEL_WIDTH = 0.09;

const powerOfTwo = (value: number) => 2 ** Math.ceil(Math.log2(value));
const roundCores = (value: number) => [0.1, 0.2, 0.5].find((top) => top >= value) ?? Math.ceil(value);

export function Timeline({ view, versions }: { view: ServiceView; versions: Version[] }) {
  const isYoung = useMemo(() => Date.now() - Number(view.service.meta?.createdAtMs) < 15 * MINUTE_MS, []);
  const period = PERIODS.has(parameter("period")) ? parameter("period") : isYoung ? "15m" : "1h";
  const lengthMs = PERIODS.get(period)?.ms ?? HOUR_MS;
  // Bars must not grow while nothing is known.
  const known =
    freshness.value.state === "outdated" ? (freshness.value.asOf ?? freshness.value.lastChange) : undefined;
  const to = known ?? Math.max(now.value, Date.now());
  const from = to - lengthMs;
  const usage = useHistory(lengthMs, 120, [view.name]);
  const [lines, total] = useMemo(() => {
    const histories = [...(usage?.answers.values() ?? [])];
    const peak = (curve: Curve) => Math.max(...[...curve.values()].map((sample) => sample.memory));
    const all = [...curves(histories, (series) => series.name).values()].sort((a, b) => peak(b) - peak(a));
    return [all.slice(0, MOST_LANES), curves(histories, () => "").get("")];
  }, [usage]);
  const steps = stepsOf(lengthMs, stepOf(usage), to);
  const limits = view.service.spec?.task?.limits;
  const chart = (field: keyof Sample) => ({
    from,
    to,
    // The last step has not ended.
    times: steps.map((at) => Math.min(at, to)),
    lines: lines.map((curve) => steps.map((at) => curve.get(at)?.[field] ?? null)),
    totals: steps.map((at) => total?.get(at)?.[field] ?? null),
    onSelect: (from: number, to: number) =>
      navigate(`${servicePath(view.name, "logs")}?from=${Math.floor(from)}&to=${Math.ceil(to)}`),
  });
  return (
    <section aria-label="Timeline">
      <header class="heading">
        <h2>Timeline</h2>
        <Choice label="Period" name="period" value={period} options={PERIOD_OPTIONS} />
      </header>
      <div class="panel timeline">
        <Lanes view={view} versions={versions} from={from} to={to} />
        {(total ?? !view.isJob) && (
          <>
            <Chart
              title="CPU"
              {...chart("cpu")}
              limit={Number(limits?.nanoCpus ?? 0) / 1e9}
              least={0.05}
              round={roundCores}
              format={percent}
            />
            <Chart
              title="Memory"
              {...chart("memory")}
              limit={Number(limits?.memoryBytes ?? 0)}
              least={2 ** 20}
              round={powerOfTwo}
              format={bytes}
              hasTimeAxis
            />
          </>
        )}
      </div>
      <Partial usage={usage} />
      <p class="note">
        {total
          ? "Drag across a chart to read the logs of that time."
          : "Nodes record CPU and memory once a minute."}
      </p>
    </section>
  );
}

function barsOf(task: Task, now: number): { task: Task; look: Look; start: number; end: number }[] {
  const node = objects.peek()?.nodes.get(task.nodeId);
  const look = lookOf(task, node);
  const start = Number(task.status?.runningSinceMs || task.meta?.createdAtMs);
  if (look !== "unknown")
    return [{ task, look, start, end: stateOf(task).isTerminal ? Number(task.status?.appliedAtMs) : now }];
  const lost = Math.max(start, Number(node?.status?.sinceMs ?? 0));
  const before = { task, look: "stopped" as const, start, end: lost };
  return isWanted(task) ? [before, { task, look, start: lost, end: now }] : [before];
}

function Lanes({
  view,
  versions,
  from,
  to,
}: {
  view: ServiceView;
  versions: Version[];
  from: number;
  to: number;
}) {
  const share = (at: number) => Math.min(1, Math.max(0, (at - from) / (to - from)));
  const bars = view.tasks.flatMap((task) => barsOf(task, to)).filter((bar) => bar.end >= from);
  const lanes = [...groupBy(bars, (bar) => slotOf(bar.task))];
  const marks = versions.filter((version) => version.at >= from);
  // By its right end, so that the least width of a short task stays inside of the lane.
  const place = (start: number, end: number) => ({
    right: `${100 * (1 - share(end))}%`,
    width: `${100 * (share(end) - share(start))}%`,
  });
  return (
    <div class="lanes">
      <div class="marks">
        {marks.map(({ number, at, user }, index) => {
          const isCovered = share(marks[index + 1]?.at ?? NaN) - share(at) < LABEL_WIDTH;
          return (
            <span
              key={number}
              class={isCovered ? "mark covered" : "mark"}
              style={{ left: `${100 * share(at)}%` }}
              title={`Version ${number} at ${time(at)}${user && ` by ${user}`}`}
            >
              {!isCovered && (
                <a href={servicePath(view.name, "versions")}>
                  v{number} {user}
                </a>
              )}
            </span>
          );
        })}
      </div>
      {lanes.slice(0, MOST_LANES).map(([slot, own]) => (
        <div key={slot} class="lane">
          <span class="muted">{own[0]?.task.slot === 0n ? slotName(own[0].task) : `task ${slot}`}</span>
          <span class="bars">
            {own.map(({ task, look, start, end }) => (
              <i
                key={task.id + look}
                class={`cell ${look}`}
                style={place(start, end)}
                title={`${time(start, true)} ${describe(task)}`}
              />
            ))}
          </span>
        </div>
      ))}
      {lanes.length === 0 && <p class="note">No task ran in this period.</p>}
      {lanes.length > MOST_LANES && <p class="note">and {lanes.length - MOST_LANES} more</p>}
    </div>
  );
}
