// A node with its resources and tasks.

import { session } from "../connection/socket";
import { bytes, cores, counted, groupBy } from "../format";
import { NodeStatus_State } from "../gen/objects_pb";
import type { GetMachineStateResponse } from "../gen/reach_pb";
import { Availability, Role } from "../gen/specs_pb";
import { nodePath, servicePath, type NodeView } from "../state/cluster";
import { problemById } from "../state/problems";
import { freshness } from "../state/store";
import { stateOf } from "../state/tasks";
import { curves, latest, type History } from "../state/usage";
import { Cells } from "./cells";
import { toneOf } from "./problem";

const MOST_SERVICES = 8;
/** The share from which a meter has the color of a warning. */
const FULL = 0.9;

export const labelsOf = (view: NodeView) =>
  new Map(Object.entries(view.node.spec?.annotations?.labels ?? {}));

/** A user of single stacks does not see the tasks of others. */
export const noTasks = () => (session.value?.stacks.length ? "None of your tasks" : "No tasks");

/** Returns the role of a node, and whatever is unusual about it. */
export function statusOf({ node, entry, isReady }: NodeView): string {
  // Without a leader, no manager knows which of the others answer.
  const manager = freshness.value.state === "live" ? entry?.manager : undefined;
  const words = [
    node.role === Role.MANAGER ? (manager?.leader ? "leader" : "manager") : "worker",
    !isReady ? "down" : manager?.reachable === false && "unreachable",
    node.spec?.availability === Availability.DRAIN && "drained",
    node.spec?.availability === Availability.PAUSE && "paused",
    node.description?.isShuttingDown && "shutting down",
  ];
  return words.filter(Boolean).join(", ");
}

export function NodeCard({
  view,
  history,
  machine,
}: {
  view: NodeView;
  history?: History;
  machine?: GetMachineStateResponse;
}) {
  const { description, status } = view.node;
  const held = view.tasks
    .filter((task) => stateOf(task).consumesResources)
    .map((task) => task.spec?.reservations);
  const reserved = (field: "nanoCpus" | "memoryBytes") =>
    held.reduce((sum, one) => sum + Number(one?.[field] ?? 0), 0);
  const own = history && latest(curves([history], (series) => series.taskId).get(""), history.stepMs);
  const byService = [...groupBy(view.cells, (cell) => cell.task.serviceAnnotations?.name ?? "")];
  // Services with trouble must not be among the hidden ones.
  const isTroubled = ([, cells]: (typeof byService)[number]) =>
    Number(cells.some((cell) => cell.look !== "running"));
  if (byService.length > MOST_SERVICES) byService.sort((a, b) => isTroubled(b) - isTroubled(a));
  const rest = byService.slice(MOST_SERVICES);
  const usedMemory = machine?.memoryBytes
    ? Number(machine.memoryBytes - machine.freeMemoryBytes)
    : own?.memory;
  return (
    <article class="panel node" aria-label={view.name}>
      <h3 class="title">
        <a class={`name ${toneOf(problemById.value.get(view.id))}`} href={nodePath(view.reference)} data-item>
          {view.name}
        </a>{" "}
        <span class="muted">{statusOf(view)}</span>
      </h3>
      <p class="muted facts">
        {[status?.addr, description?.platform?.architecture, description?.engineVersion]
          .filter(Boolean)
          .join(" · ")}
      </p>
      {Object.entries(description?.network?.floating ?? {})
        .filter(([, { isHeld }]) => isHeld && status?.state !== NodeStatus_State.DOWN)
        .map(([address]) => (
          <p key={address} class="muted facts">
            Floating address {address}
          </p>
        ))}
      {/* A user of single stacks sees too few tasks for sums. */}
      {session.value?.stacks.length === 0 && (
        <div class="meters">
          <Meter
            name="CPUs"
            total={Number(description?.resources?.nanoCpus ?? 0)}
            used={own && own.cpu * 1e9}
            reserved={reserved("nanoCpus")}
            format={cores}
          />
          <Meter
            name="Memory"
            total={Number(description?.resources?.memoryBytes ?? 0)}
            used={usedMemory}
            reserved={reserved("memoryBytes")}
            format={bytes}
          />
          <Meter
            name="Disk"
            total={Number(machine?.diskBytes ?? 0)}
            used={machine && Number(machine.diskBytes - machine.freeDiskBytes)}
            reserved={0}
            format={bytes}
          />
        </div>
      )}
      <ul class="placed">
        {byService.length === 0 && <li class="muted">{noTasks()}</li>}
        {byService.slice(0, MOST_SERVICES).map(([name, cells]) => (
          <li key={name}>
            <a href={servicePath(name)}>{name}</a>
            <Cells cells={cells} most={12} />
          </li>
        ))}
        {rest.length > 0 && (
          <li>
            <span class="muted">{counted(rest.length, "more service")}</span>
            <Cells cells={rest.flatMap(([, cells]) => cells)} most={12} />
          </li>
        )}
      </ul>
      {labelsOf(view).size > 0 && (
        <p class="labels">
          {[...labelsOf(view)].sort().map(([key, value]) => (
            <code key={key} class="muted">
              {key}={value}
            </code>
          ))}
        </p>
      )}
    </article>
  );
}

interface MeterProps {
  name: string;
  total: number;
  used?: number;
  reserved: number;
  format: (value: number) => string;
}

/** A bar for what is used, with a thinner one below for what is reserved. */
function Meter({ name, total, used, reserved, format }: MeterProps) {
  const width = (value = 0) => ({ width: `${total > 0 ? Math.min(100, (100 * value) / total) : 0}%` });
  return (
    <div class="meter">
      <span>{name}</span>
      <span class="muted">{reserved > 0 && `${format(reserved)} reserved`}</span>
      <span class="amount">
        {used !== undefined && format(used)}{" "}
        {total > 0 && (
          <span class="muted">{used === undefined ? format(total) : `of ${format(total)} used`}</span>
        )}
      </span>
      <span class="track">
        <i class={total > 0 && (used ?? 0) >= FULL * total ? "used full" : "used"} style={width(used)} />
        <i class="reserved" style={width(reserved)} />
      </span>
    </div>
  );
}
