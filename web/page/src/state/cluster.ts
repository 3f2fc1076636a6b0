// The objects of the store, named, grouped and sorted for the screens.

import { computed } from "@preact/signals";
import { session } from "../connection/socket";
import { compare, groupBy, withoutDigest } from "../format";
import type { NodeEntry, ServiceEntry } from "../gen/control_pb";
import { NodeStatus_State, UpdateStatus_State, type Node, type Service, type Task } from "../gen/objects_pb";
import { objects } from "./store";
import { cellsOf, type Cell } from "./tasks";

export interface ServiceView {
  id: string;
  name: string;
  /** The name without that of its stack. */
  shortName: string;
  stack: string;
  service: Service;
  counts?: ServiceEntry;
  isJob: boolean;
  isUpdating: boolean;
  /** With those that have ended, by slot and age. */
  tasks: Task[];
  cells: Cell[];
}

export interface NodeView {
  id: string;
  name: string;
  /** The name, or the ID if another node has the same name. */
  reference: string;
  node: Node;
  entry?: NodeEntry;
  isReady: boolean;
  tasks: Task[];
  cells: Cell[];
}

const nodeName = (node: Node) => node.spec?.annotations?.name || node.description?.hostname || node.id;

/** Returns the name of a node, or the beginning of its ID if it was removed. */
export function nameOfNode(id: string): string {
  const node = objects.peek()?.nodes.get(id);
  return node ? nodeName(node) : id.slice(0, 12);
}

export const services = computed((): ServiceView[] => {
  if (!objects.value) return [];
  const { services, tasks, nodes, counts } = objects.value;
  const byService = groupBy(tasks.values(), (task) => task.serviceId);
  const views = [...services.values()].map((service) => {
    const name = service.spec?.annotations?.name ?? "";
    const stack = service.spec?.annotations?.labels[session.value?.stackLabel ?? ""] ?? "";
    const update = service.updateStatus?.state;
    const view = {
      id: service.id,
      name,
      shortName: stack && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name,
      stack,
      service,
      counts: counts.get(service.id),
      isJob: service.spec?.mode.case === "replicatedJob" || service.spec?.mode.case === "globalJob",
      isUpdating: update === UpdateStatus_State.UPDATING || update === UpdateStatus_State.ROLLBACK_STARTED,
      tasks: (byService.get(service.id) ?? []).sort(
        (a, b) =>
          Number(a.slot - b.slot) || Number((a.meta?.createdAtMs ?? 0n) - (b.meta?.createdAtMs ?? 0n)),
      ),
    };
    return { ...view, cells: cellsOf(view, nodes) };
  });
  // Services without a stack come last.
  return views.sort(
    (a, b) => Number(!a.stack) - Number(!b.stack) || compare(a.stack, b.stack) || compare(a.name, b.name),
  );
});

export const nodes = computed((): NodeView[] => {
  if (!objects.value) return [];
  const { nodes, nodeEntries, tasks } = objects.value;
  const byNode = groupBy(tasks.values(), (task) => task.nodeId);
  const cells = groupBy(
    services.value.flatMap((view) => view.cells).filter((cell) => cell.look !== "complete"),
    (cell) => cell.task.nodeId,
  );
  const byName = groupBy(nodes.values(), nodeName);
  const views = [...nodes.values()].map((node) => ({
    id: node.id,
    name: nodeName(node),
    reference: byName.get(nodeName(node))?.length === 1 ? nodeName(node) : node.id,
    node,
    entry: nodeEntries.get(node.id),
    isReady: node.status?.state === NodeStatus_State.READY,
    tasks: byNode.get(node.id) ?? [],
    cells: cells.get(node.id) ?? [],
  }));
  return views.sort((a, b) => b.node.role - a.node.role || compare(a.name, b.name));
});

export const servicePath = (name: string, tab = "") =>
  `/services/${encodeURIComponent(name)}${tab && `/${tab}`}`;
/** Leads to the list if several nodes have the name, or none. */
export const nodePath = (reference: string) =>
  `/nodes${nodes.peek().some((view) => view.reference === reference) ? "/" : "?q="}${encodeURIComponent(reference)}`;

/** Returns the number of tasks in words, such as `2 of 3 running`. */
export function summary({ service, counts, isJob, isUpdating }: ServiceView): string {
  if (!counts) return "";
  if (isJob && counts.runningTasks === 0n && service.spec?.schedule) return "scheduled";
  if (isJob) return `${counts.completedTasks} of ${counts.totalTasks} completed`;
  if (isUpdating)
    return service.updateStatus?.state === UpdateStatus_State.UPDATING ? "updating" : "rolling back";
  if (counts.runningTasks !== counts.desiredTasks)
    return `${counts.runningTasks} of ${counts.desiredTasks} running`;
  return counts.desiredTasks === 0n ? "no tasks" : `${counts.runningTasks} running`;
}

export const specImage = ({ service }: ServiceView) =>
  withoutDigest(service.spec?.task?.container?.image ?? "");
export const imageOf = (task: Task) => withoutDigest(task.spec?.container?.image ?? "");

/** Returns the images of the running tasks. Without any, that of the spec. */
export function runningImages(view: ServiceView): string[] {
  const images = view.cells.filter((cell) => cell.look === "running").map((cell) => imageOf(cell.task));
  return images.some(Boolean) ? [...new Set(images)] : [specImage(view)];
}

export const stackPath = (stack: string, tab = "") =>
  `/stacks/${encodeURIComponent(stack)}${tab && `/${tab}`}`;
