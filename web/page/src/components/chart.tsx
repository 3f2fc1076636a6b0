import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { time } from "../format";

/** Width of the labels to the left of the time axis, as in timeline.css. */
const GUTTER = 72;
const HEIGHT = 112;

interface ChartProps {
  title: string;
  from: number;
  to: number;
  times: number[];
  /** A line for each task, with null where it has no value. */
  lines: (number | null)[][];
  /** Sum of all tasks, also of those without a line. */
  totals: (number | null)[];
  limit: number;
  /** The axis reaches at least this value, so that noise looks small. */
  least: number;
  /** Rounds the top of the axis up. */
  round: (value: number) => number;
  format: (value: number) => string;
  hasTimeAxis?: boolean;
  onSelect: (from: number, to: number) => void;
}

const color = (name: string) => () => getComputedStyle(document.body).getPropertyValue(name);

/** A chart on the time axis of a service. All charts share one crosshair. */
export function Chart(props: ChartProps) {
  const { title, times, lines, totals, limit, format } = props;
  const [element, plot, latest] = [
    useRef<HTMLDivElement>(null),
    useRef<uPlot | undefined>(undefined),
    useRef(props),
  ];
  const [pointed, setPointed] = useState<number | null | undefined>(null);
  latest.current = props;
  // A limit far above the lines would flatten them.
  const isLimitNear = limit > 0 && lines.some((line) => line.some((value) => (value ?? 0) > limit / 5));
  const data: uPlot.AlignedData = [times, times.map(() => (isLimitNear ? limit : null)), ...lines];
  useEffect(() => {
    const parent = element.current;
    if (!parent) return;
    const own = (plot.current = new uPlot(options(latest, setPointed, parent.clientWidth), data, parent));
    const observer = new ResizeObserver(() => own.setSize({ width: parent.clientWidth, height: own.height }));
    observer.observe(parent);
    return () => {
      observer.disconnect();
      own.destroy();
    };
  }, [lines.length]);
  // Also applies a change of the color scheme, with the next tick of the clock.
  useEffect(() => plot.current?.setData(data), [times, lines, limit]);
  const at = pointed ?? totals.findLastIndex((total) => total !== null);
  const total = totals[at] ?? null;
  return (
    <figure class="chart" aria-label={title}>
      <figcaption>
        <strong>{title}</strong>
        <span class="muted">per task{limit > 0 && `, limit ${format(limit)}`}</span>
        {total !== null && (
          <span class="value">
            <span class="muted">
              {typeof pointed === "number" ? `${time(times[at] ?? 0)} total` : "total"}
            </span>{" "}
            {format(total)}
          </span>
        )}
      </figcaption>
      <div ref={element} />
    </figure>
  );
}

function options(
  props: { current: ChartProps },
  onPoint: (at?: number | null) => void,
  width: number,
): uPlot.Options {
  const { lines, format, hasTimeAxis } = props.current;
  const axis = { stroke: color("--muted"), font: "12px Inter, sans-serif", ticks: { show: false } };
  const grid = { stroke: color("--line"), width: 1 };
  // A value without neighbors has no line.
  const isolated = (plot: uPlot, series: number) => {
    const values = Array.from(plot.data[series] ?? []);
    return values.flatMap((value, at) =>
      value != null && values[at - 1] == null && values[at + 1] == null ? [at] : [],
    );
  };
  const line = {
    stroke: color("--muted"),
    width: 1.5,
    points: { show: false, filter: isolated, size: 4, fill: color("--muted") },
  };
  const select = (plot: uPlot) => {
    const { left, width } = plot.select;
    // The other chart gets the same selection, without an event of its own.
    if (width > 4 && plot.cursor.event)
      props.current.onSelect(plot.posToVal(left, "x"), plot.posToVal(left + width, "x"));
  };
  return {
    width,
    height: HEIGHT + (hasTimeAxis ? 20 : 0),
    ms: 1,
    padding: [8, 0, hasTimeAxis ? 0 : 8, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, sync: { key: "service" }, drag: { setScale: false } },
    scales: {
      x: { range: () => [props.current.from, props.current.to] },
      y: { range: (_plot, _min, max) => [0, props.current.round(Math.max(max || 0, props.current.least))] },
    },
    axes: [
      { ...axis, show: hasTimeAxis ?? false, size: 28, space: 88, grid: { show: false }, values: timeLabels },
      {
        ...axis,
        size: GUTTER,
        gap: 10,
        grid,
        splits: (_plot, _axis, _min, max) => [0, max / 2, max],
        values: (_plot, values) => values.map((value) => (value === 0 ? "0" : format(value))),
      },
    ],
    series: [
      {},
      { stroke: color("--waiting"), width: 1, dash: [4, 4], points: { show: false } },
      ...lines.map(() => line),
    ],
    hooks: { setCursor: [(plot) => onPoint(plot.cursor.idx)], setSelect: [select] },
  };
}

/** Leaves out a label that an edge would cut. */
function timeLabels(plot: uPlot, times: number[]): string[] {
  const width = plot.bbox.width / devicePixelRatio;
  return times.map((at) =>
    Math.abs(plot.valToPos(at, "x") - width / 2) > width / 2 - 18 ? "" : time(at).slice(-5),
  );
}
