import { useMemo } from "preact/hooks";
import { bytes, groupBy, percent, withoutDigest } from "../format";
import { servicePath, summary, type ServiceView } from "../state/cluster";
import { problemById } from "../state/problems";
import {
  curves,
  latest,
  MINUTE_MS,
  stepOf,
  stepsOf,
  type Curve,
  type FromNodes,
  type History,
} from "../state/usage";
import { Cells } from "./cells";
import { toneOf } from "./problem";

export const HOUR_MS = 60 * MINUTE_MS;

/** Above this number of rows, the browser only lays out the visible ones. */
const LONG_LIST = 100;

export function addressesOf({ service }: ServiceView): string[] {
  const domains = service.spec?.domains.map((domain) => domain.name + domain.path) ?? [];
  const ports = service.endpoint?.ports.map((port) => `:${port.published || port.restrictedPublished}`) ?? [];
  return [...new Set([...domains, ...ports])].filter((address) => address !== ":0");
}

/** Rows of services, by stack. `usage`: that of the last hour. */
export function ServiceList({ services, usage }: { services: ServiceView[]; usage?: FromNodes<History> }) {
  const byService = useMemo(() => curves(usage?.answers.values() ?? [], (series) => series.service), [usage]);
  const stacks = [...groupBy(services, (view) => view.stack)];
  return (
    <>
      {stacks.map(([stack, views]) => (
        <section
          key={stack}
          class={services.length > LONG_LIST ? "stack long" : "stack"}
          aria-label={stack || "No stack"}
        >
          <div class="row columns">
            <h2>{stack || (stacks.length > 1 ? "No stack" : "Services")}</h2>
            <span class="cpu">CPU</span>
            <span class="memory">Memory</span>
          </div>
          <div class="panel rows">
            {views.map((view) => (
              <Row key={view.id} view={view} curve={byService.get(view.name)} stepMs={stepOf(usage)} />
            ))}
          </div>
        </section>
      ))}
      <Partial usage={usage} />
    </>
  );
}

export function Partial({ usage }: { usage?: FromNodes<History> }) {
  if (!usage || usage.silent.length === 0) return null;
  return <p class="note">CPU and memory are partial: no answer from {usage.silent.join(", ")}.</p>;
}

function Row({ view, curve, stepMs }: { view: ServiceView; curve?: Curve; stepMs: number }) {
  const sample = view.cells.length > 0 ? latest(curve, stepMs) : undefined;
  const image = withoutDigest(view.service.spec?.task?.container?.image ?? "");
  const address = addressesOf(view).join(", ");
  return (
    <a
      class="row"
      href={servicePath(view.name)}
      data-item
      data-service={view.id}
      data-logs={servicePath(view.name, "logs")}
    >
      <span class={`name ${toneOf(problemById.value.get(view.id))}`} title={view.name}>
        {view.shortName}
      </span>
      <Cells cells={view.cells} most={12} />
      <span class="count muted">{summary(view)}</span>
      <code class="image" title={image}>
        {image.slice(image.lastIndexOf("/") + 1)}
      </code>
      <span class="address muted" title={address}>
        {address}
      </span>
      <span class="cpu">
        {curve && curve.size > 1 && <Sparkline curve={curve} stepMs={stepMs} />}
        <Quantity text={sample && percent(sample.cpu)} />
      </span>
      <span class="memory">
        <Quantity text={sample && bytes(sample.memory)} />
      </span>
    </a>
  );
}

function Quantity({ text = "" }: { text?: string }) {
  const [number, unit] = text.split(" ");
  return (
    <span class="quantity">
      {number} <span class="muted">{unit}</span>
    </span>
  );
}

/** CPU of the last hour, from zero. The scale is at least 10 %, so that an idle service looks idle. */
function Sparkline({ curve, stepMs }: { curve: Curve; stepMs: number }) {
  const path = useMemo(() => {
    const values = stepsOf(HOUR_MS, stepMs, Date.now()).map((at) => curve.get(at)?.cpu);
    const top = Math.max(0.1, ...values.map((value) => value ?? 0));
    const point = (value: number, at: number) =>
      `${(1 + (at * 94) / (values.length - 1)).toFixed(1)} ${(18 - (16 * value) / top).toFixed(1)}`;
    return values
      .map((value, at) =>
        value === undefined ? "" : `${values[at - 1] === undefined ? "M" : "L"}${point(value, at)}h0`,
      )
      .join("");
  }, [curve, stepMs]);
  return (
    <svg class="sparkline" width="96" height="20" aria-hidden="true">
      <path class="base" d="M1 18H95" />
      <path d={path} />
    </svg>
  );
}
