import { groupBy } from "../format";
import type { Task } from "../gen/objects_pb";
import { nameOfNode } from "../state/cluster";
import { stateOf, type Cell } from "../state/tasks";

/** Above this number, cells that look alike merge into a bar. */
const MOST_CELLS = 24;

/** Returns the part of a task's name after that of its service. */
export const slotName = (task: Task) => (task.slot === 0n ? nameOfNode(task.nodeId) : String(task.slot));

export function describe(task: Task): string {
  const place = task.nodeId ? ` on ${nameOfNode(task.nodeId)}` : "";
  const error = task.status?.err ? `: ${task.status.err}` : "";
  return `${task.serviceAnnotations?.name ?? ""}.${slotName(task)}, ${stateOf(task).name}${place}${error}`;
}

/** Marks all cells and rows of a service. Without a render, because the pointer moves over many cells. */
function highlight(serviceId?: string): void {
  for (const element of document.querySelectorAll<HTMLElement>("[data-service]")) {
    element.toggleAttribute("data-highlighted", element.dataset.service === serviceId);
  }
}

/** One cell for each task. */
export function Cells({ cells, most = MOST_CELLS }: { cells: Cell[]; most?: number }) {
  const classOf = (cell: Cell) => `cell ${cell.look}${cell.isOld ? " old" : ""}`;
  const groups = [...groupBy(cells, classOf)];
  const isMerged = (group: Cell[]) => cells.length > most && group.length > most / 4;
  const label = [...groupBy(cells, (cell) => cell.look)]
    .map(([look, all]) => `${all.length} ${look}`)
    .join(", ");
  const single = cells.length > most ? groups.flatMap(([, group]) => (isMerged(group) ? [] : group)) : cells;
  return (
    <span class="cells" role="img" aria-label={label || "no tasks"} onPointerLeave={() => highlight()}>
      {groups.map(
        ([name, group]) =>
          isMerged(group) && (
            <span key={name} class="merged">
              <i class={name} />
              {group.length}
            </span>
          ),
      )}
      {single.map((cell) => (
        <i
          key={cell.task.id}
          class={classOf(cell)}
          title={describe(cell.task)}
          data-service={cell.task.serviceId}
          onPointerEnter={() => highlight(cell.task.serviceId)}
        />
      ))}
    </span>
  );
}
