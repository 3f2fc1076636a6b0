import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { bytes, groupBy, percent } from "../format";
import { runningImages, servicePath, stackPath, summary, type ServiceView } from "../state/cluster";
import { problemById } from "../state/problems";
import {
  curves,
  latest,
  HOUR_MS,
  stepOf,
  stepsOf,
  useHistory,
  type Curve,
  type FromNodes,
  type History,
} from "../state/usage";
import { Cells } from "./cells";
import { toneOf } from "./problem";

const LONG_LIST = 100;
const BLOCK_ROWS = 10;
const MANY_TASKS = 200;
const SETTLE_MS = 300;

export function addressesOf({ service }: ServiceView): string[] {
  const domains = service.spec?.domains.map((domain) => domain.name + domain.path) ?? [];
  const ports = service.endpoint?.ports.map((port) => `:${port.published || port.restrictedPublished}`) ?? [];
  return [...new Set([...domains, ...ports])].filter((address) => address !== ":0");
}

/** Rows of services, by stack, with their usage of the last hour. A long list draws and measures only what is near the window. */
export function ServiceList({ services, isOfStack }: { services: ServiceView[]; isOfStack?: boolean }) {
  const isLong = services.length > LONG_LIST;
  const stacks = [...groupBy(services, (view) => view.stack)].map(([stack, views]) => ({
    stack,
    blocks: [...groupBy(views.entries(), ([at]) => Math.floor(at / BLOCK_ROWS))].map(([number, rows]) => ({
      key: `${stack} ${number}`,
      views: rows.map(([, view]) => view),
    })),
  }));
  const blocks = stacks.flatMap((one) => one.blocks);
  const near = useNearBlocks(isLong ? blocks.map(({ key }) => key) : []);
  const isDrawn = (key: string) => !isLong || near.has(key);
  const measured = useSettled(blocks.flatMap(({ key, views }) => (isDrawn(key) ? views : [])));
  const isLarge = measured.reduce((sum, view) => sum + view.tasks.length, 0) > MANY_TASKS;
  const usage = useHistory(
    HOUR_MS,
    isLarge ? 12 : 60,
    measured.map((view) => view.name),
  );
  const byService = useMemo(() => curves(usage?.answers.values() ?? [], (series) => series.service), [usage]);
  return (
    <>
      {stacks.map(({ stack, blocks }) => (
        <section key={stack} class="stack" aria-label={stack || "No stack"}>
          <div class="row columns">
            <h2>
              {stack && !isOfStack ? (
                <a class="link" href={stackPath(stack)}>
                  {stack}
                </a>
              ) : stacks.length > 1 ? (
                "No stack"
              ) : (
                "Services"
              )}
            </h2>
            <span class="cpu">CPU</span>
            <span class="memory">Memory</span>
          </div>
          <div class="panel rows">
            {blocks.map(({ key, views }) => (
              <div key={key} class="block" data-block={key} style={{ "--rows": views.length }}>
                {isDrawn(key) &&
                  views.map((view) => (
                    <Row key={view.id} view={view} curve={byService.get(view.name)} stepMs={stepOf(usage)} />
                  ))}
              </div>
            ))}
          </div>
        </section>
      ))}
      <Partial usage={usage} />
    </>
  );
}

/** Returns the keys of the blocks that are in the window or close to it. */
function useNearBlocks(keys: string[]): Set<string> {
  const [near, setNear] = useState(() => new Set(keys.slice(0, 2)));
  useLayoutEffect(() => {
    const found = new Set<string>();
    const update = (entries: IntersectionObserverEntry[]) => {
      for (const { target, isIntersecting } of entries)
        found[isIntersecting ? "add" : "delete"](target.getAttribute("data-block") ?? "");
      setNear(new Set(found));
    };
    const observer = new IntersectionObserver(update, { rootMargin: "600px" });
    if (keys.length > 0)
      for (const block of document.querySelectorAll("[data-block]")) observer.observe(block);
    return () => observer.disconnect();
  }, [keys.join()]);
  return near;
}

/** Returns the services after scrolling or typing has paused, because each change costs a call to every node. */
function useSettled(views: ServiceView[]): ServiceView[] {
  const [settled, setSettled] = useState(views);
  useEffect(() => {
    const timer = setTimeout(setSettled, SETTLE_MS, views);
    return () => clearTimeout(timer);
  }, [views.map((view) => view.name).join()]);
  return settled;
}

export function Partial({ usage }: { usage?: FromNodes<History> }) {
  if (!usage || usage.silent.length === 0) return null;
  return <p class="note">CPU and memory are partial: no answer from {usage.silent.join(", ")}.</p>;
}

function Row({ view, curve, stepMs }: { view: ServiceView; curve?: Curve; stepMs: number }) {
  const sample = view.cells.length > 0 ? latest(curve, stepMs) : undefined;
  const images = runningImages(view);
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
      <code class="image" title={images.join(", ")}>
        {images.map((image) => image.slice(image.lastIndexOf("/") + 1)).join(", ")}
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
