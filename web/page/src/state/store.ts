// The objects of the cluster: followed by a watch, or without a quorum polled from one manager.

import { batch, computed, signal } from "@preact/signals";
import { control, stream, unary } from "../connection/api";
import { messageOf, repeat, sleep } from "../connection/polling";
import { socketState } from "../connection/socket";
import { WatchEvent_Kind, type NodeEntry, type ServiceEntry } from "../gen/control_pb";
import type { Node, Object$, Service, Task } from "../gen/objects_pb";

const empty = () => ({
  nodes: new Map<string, Node>(),
  services: new Map<string, Service>(),
  tasks: new Map<string, Task>(),
  /** By service. The managers count tasks, so that the numbers are those of `service ls`. */
  counts: new Map<string, ServiceEntry>(),
  nodeEntries: new Map<string, NodeEntry>(),
});
export type Objects = ReturnType<typeof empty>;

export type Freshness =
  | { state: "loading" | "live" }
  /** `asOf`: the last contact with a leader. If the page has had none, `lastChange` is the newest time in the data. */
  | { state: "outdated"; reason: string; asOf?: number; lastChange?: number };

/** While `freshness` is loading, it is undefined or has only services. Changes at most once for each frame. */
export const objects = signal<Objects>();
export const freshness = signal<Freshness>({ state: "loading" });
/** False while the page may be outdated: actions are off then. */
export const isLive = computed(() => freshness.value.state === "live" && socketState.value === "open");
/** Grows with each change of a service, a task or a node. */
export const changeCount = () => changes;

const NODES_POLL_MS = 5000;
const ELECTION_MS = 1500;
const COUNT_DELAY_MS = 50;
/** Above this number of changed services, one list is cheaper than a call for each. */
const MOST_SINGLE_COUNTS = 8;

let changes = 0;
let current = empty();
let confirmedAt: number | undefined;
let isDrawPending = false;
let isCounting = false;
const uncounted = new Set<string>();

function draw(): void {
  if (isDrawPending) return;
  isDrawPending = true;
  requestAnimationFrame(() => {
    isDrawPending = false;
    objects.value = { ...current };
  });
}

function publish(next: Objects, state: Freshness): void {
  current = next;
  batch(() => {
    objects.value = { ...next };
    freshness.value = state;
  });
}

export async function followCluster(): Promise<never> {
  void showServicesEarly().catch(() => undefined);
  // Also confirms that the leader answers, while nothing changes.
  void repeat(NODES_POLL_MS, async () => {
    if (freshness.peek().state !== "live") return;
    await listNodes(current, false);
    confirmedAt = Date.now();
    draw();
  });
  for (;;) {
    void showOutageEarly().catch(() => undefined);
    const reason = await watch().then(() => "the watch has ended", messageOf);
    if (freshness.peek().state === "live") {
      // Usually a change of leaders: the next watch waits for the election.
      freshness.value = { state: "outdated", reason, asOf: confirmedAt };
      await sleep(100);
    } else {
      await readWithoutLeader(reason);
      await sleep(1000);
    }
  }
}

/** In a large cluster, the list of services arrives long before the last task. */
async function showServicesEarly(): Promise<void> {
  const early = empty();
  await listServices(early, false);
  for (const { service } of early.counts.values()) if (service) early.services.set(service.id, service);
  if (freshness.peek().state === "loading") objects.value = early;
}

/** A watch waits many seconds for a leader before it fails. */
async function showOutageEarly(): Promise<void> {
  await sleep(ELECTION_MS);
  if (freshness.peek().state === "live") return;
  const { nodes } = await unary(control.listNodes, {}, { stale: true });
  const known = freshness.peek();
  if (!nodes.some((entry) => entry.manager?.leader) && (known.state !== "outdated" || !known.lastChange))
    await readWithoutLeader("the cluster has no leader");
}

/** Follows the cluster until an error. The old objects stay visible until the new ones are complete. */
async function watch(): Promise<void> {
  const next = empty();
  const controller = new AbortController();
  const { promise: synced, resolve } = withResolver();
  const watching = stream(
    control.watch,
    { briefTasks: true },
    ({ message }) => {
      if (message.case === "current") apply(next, message.value, false);
      if (message.case === "synced") resolve();
      if (message.case !== "event" || !message.value.object) return;
      const serviceId = apply(next, message.value.object, message.value.kind === WatchEvent_Kind.DELETED);
      if (serviceId) uncounted.add(serviceId);
      if (next !== current) return;
      confirmedAt = Date.now();
      draw();
      void count();
    },
    { abort: controller.signal },
  );
  const completing = async () => {
    await synced;
    await Promise.all([listServices(next, false), listNodes(next, false)]);
    controller.signal.throwIfAborted();
    confirmedAt = Date.now();
    publish(next, { state: "live" });
    void count();
    await watching;
  };
  await Promise.race([watching, completing()]).finally(() => controller.abort());
}

function withResolver() {
  let resolve!: () => void;
  const promise = new Promise<void>((done) => (resolve = done));
  return { promise, resolve };
}

/** Stores or deletes an object. Returns the ID of the service that it concerns. */
function apply(into: Objects, { object }: Object$, isDeleted: boolean): string | undefined {
  const put = <T extends { id: string }>(map: Map<string, T>, value: T, subject: string) => {
    if (isDeleted) map.delete(value.id);
    else map.set(value.id, value);
    changes++;
    return subject;
  };
  if (object.case === "service") return put(into.services, object.value, object.value.id);
  if (object.case === "task") return put(into.tasks, object.value, object.value.serviceId);
  if (object.case === "node") put(into.nodes, object.value, object.value.id);
  return undefined;
}

/** Fetches the numbers of tasks of the services that have changed. */
async function count(): Promise<void> {
  if (isCounting) return;
  isCounting = true;
  while (uncounted.size > 0 && freshness.peek().state === "live") {
    await sleep(document.hidden ? NODES_POLL_MS : COUNT_DELAY_MS);
    const into = current;
    const ids = [...uncounted].filter((id) => into.services.has(id));
    uncounted.clear();
    const getService = async (id: string) => {
      const { entry } = await unary(control.getService, { reference: id });
      if (entry) into.counts.set(id, entry);
    };
    try {
      if (ids.length > MOST_SINGLE_COUNTS)
        await listServices(into, false).then(() => sleep(10 * COUNT_DELAY_MS));
      else await Promise.all(ids.map(getService));
    } catch {
      for (const id of ids) uncounted.add(id);
      await sleep(10 * COUNT_DELAY_MS);
    }
    for (const id of into.counts.keys()) if (!into.services.has(id)) into.counts.delete(id);
    draw();
  }
  isCounting = false;
}

async function listServices(into: Objects, stale: boolean): Promise<void> {
  const { services } = await unary(control.listServices, {}, { stale });
  into.counts = new Map(services.map((entry) => [entry.service?.id ?? "", entry]));
}

async function listNodes(into: Objects, stale: boolean): Promise<void> {
  const { nodes } = await unary(control.listNodes, {}, { stale });
  into.nodeEntries = new Map(nodes.map((entry) => [entry.node?.id ?? "", entry]));
}

/** Shows what the connected manager knows. If it does not answer either, the objects stay as they are. */
async function readWithoutLeader(reason: string): Promise<void> {
  const next = empty();
  try {
    const [{ tasks }] = await Promise.all([
      unary(control.listTasks, {}, { stale: true }),
      listServices(next, true),
      listNodes(next, true),
    ]);
    for (const task of tasks) next.tasks.set(task.id, task);
  } catch (error) {
    const known = freshness.peek();
    if (known.state !== "live")
      freshness.value = { ...known, state: "outdated", reason: messageOf(error), asOf: confirmedAt };
    return;
  }
  for (const { service } of next.counts.values()) if (service) next.services.set(service.id, service);
  for (const { node } of next.nodeEntries.values()) if (node) next.nodes.set(node.id, node);
  const all = [...next.nodes.values(), ...next.services.values(), ...next.tasks.values()];
  const lastChange = all.reduce((newest, { meta }) => Math.max(newest, Number(meta?.updatedAtMs ?? 0)), 0);
  if (freshness.peek().state !== "live")
    publish(next, { state: "outdated", reason, asOf: confirmedAt, lastChange });
}
