// Nodes: what runs on each one, and how much room is left.

import { Cells } from "../components/cells";
import { Choice, matches, Search } from "../components/controls";
import { Empty } from "../components/empty";
import { ProblemCard, toneOf } from "../components/problem";
import { session } from "../connection/socket";
import { bytes, compare, cores, counted, groupBy } from "../format";
import type { GetMachineStateResponse } from "../gen/reach_pb";
import { Availability, Role } from "../gen/specs_pb";
import { parameter } from "../router";
import { nodes, servicePath, type NodeView } from "../state/cluster";
import { problemById } from "../state/problems";
import { freshness } from "../state/store";
import { stateOf } from "../state/tasks";
import { curves, latest, MINUTE_MS, useHistory, useMachines, type History } from "../state/usage";

const MOST_SERVICES = 8;

const labelsOf = (view: NodeView) => new Map(Object.entries(view.node.spec?.annotations?.labels ?? {}));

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

export function Nodes() {
  const all = nodes.value;
  const [usage, machines] = [useHistory(3 * MINUTE_MS), useMachines()];
  const keys = [...new Set(all.flatMap((view) => [...labelsOf(view).keys()]))].sort(compare);
  const key = keys.find((key) => key === parameter("group")) ?? "";
  // A link to w1 shows neither w10 nor w11.
  const named = all.filter((view) => view.name === parameter("q"));
  const isMatch = (view: NodeView) =>
    matches([
      view.name,
      statusOf(view),
      view.node.status?.addr ?? "",
      ...[...labelsOf(view)].map((label) => label.join("=")),
    ]);
  const shown = named.length > 0 ? named : all.filter(isMatch);
  const groupOf = (view: NodeView) =>
    labelsOf(view).has(key) ? `${key}=${labelsOf(view).get(key) ?? ""}` : key && `Without ${key}`;
  const groups = [...groupBy(shown, groupOf)].sort(
    ([a], [b]) => Number(!a.includes("=")) - Number(!b.includes("=")) || compare(a, b),
  );
  return (
    <>
      <header class="heading">
        <h1>
          {shown.length < all.length && `${shown.length} of `}
          {counted(all.length, "node")}
        </h1>
        {keys.length > 0 && (
          <Choice
            label="Group by"
            name="group"
            value={key}
            options={[["", "No groups"], ...keys.map((key): [string, string] => [key, `By ${key}`])]}
          />
        )}
        <Search label="Filter by name or label" />
      </header>
      {shown.map((view) => {
        const problem = problemById.value.get(view.id);
        return problem && <ProblemCard key={view.id} problem={problem} />;
      })}
      {shown.length === 0 && <Empty text="No node matches the filter." />}
      {groups.map(([title, views]) => (
        <section key={title}>
          {title && <h2>{title}</h2>}
          <div class="cards">
            {views.map((view) => (
              <Card
                key={view.id}
                view={view}
                history={usage?.answers.get(view.id)}
                machine={machines?.get(view.id)}
              />
            ))}
          </div>
        </section>
      ))}
    </>
  );
}

function Card({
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
    <article class="panel node" aria-label={view.name} tabIndex={-1} data-item>
      <h3 class="title">
        <span class={`name ${toneOf(problemById.value.get(view.id))}`}>{view.name}</span>{" "}
        <span class="muted">{statusOf(view)}</span>
      </h3>
      <p class="muted facts">
        {[status?.addr, description?.platform?.architecture, description?.engineVersion]
          .filter(Boolean)
          .join(" · ")}
      </p>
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
        {byService.length === 0 && <li class="muted">No tasks</li>}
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
        <i class="used" style={width(used)} />
        <i class="reserved" style={width(reserved)} />
      </span>
    </div>
  );
}
