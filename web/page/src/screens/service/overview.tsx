// The first tab of a service: its problem, its tasks by node, and the timeline.

import { Cells, slotName } from "../../components/cells";
import { ProblemCard } from "../../components/problem";
import { Prose } from "../../components/prose";
import type { Version } from "../../connection/api";
import { compare, counted, duration, groupBy, now, sentence, time } from "../../format";
import { UpdateStatus_State } from "../../gen/objects_pb";
import { Port_Protocol } from "../../gen/specs_pb";
import { imageOf, nameOfNode, nodePath, specImage, type ServiceView } from "../../state/cluster";
import { problemById } from "../../state/problems";
import { failuresOf, stateOf, type Cell } from "../../state/tasks";
import { Runs } from "./runs";
import { Timeline } from "./timeline";

const MOST_LISTED = 6;
const MOST_FAILURES = 5;

export function Overview({ view, versions }: { view: ServiceView; versions: Version[] }) {
  const problem = problemById.value.get(view.id);
  const update = view.service.updateStatus;
  const progress =
    view.service.pending[0]?.run?.message ||
    (update?.state !== UpdateStatus_State.COMPLETED && update?.message);
  const hasImages = view.cells.some(({ task }) => imageOf(task) !== specImage(view));
  const byNode = [...groupBy(view.cells, (cell) => nameOfNode(cell.task.nodeId))].sort(([a], [b]) =>
    compare(a, b),
  );
  return (
    <>
      {problem ? (
        <ProblemCard problem={problem} />
      ) : (
        progress && (
          <p class="panel progress">
            <Prose text={sentence(progress)} />
            {view.isUpdating && (
              <span class="muted">
                {" "}
                since {time(update?.startedAtMs ?? 0)},{" "}
                {counted(view.cells.filter((cell) => cell.isOld).length, "old task")} left
              </span>
            )}
          </p>
        )
      )}
      {view.service.runs && <Runs view={view} />}
      <section aria-label="Tasks">
        <h2>Tasks</h2>
        <Connections view={view} />
        {byNode.length === 0 && <p class="muted">No task is running.</p>}
        <div class="tiles wide">
          {byNode.map(([name, cells]) => (
            <NodeTasks key={name} name={name} cells={cells} hasImages={hasImages} />
          ))}
        </div>
      </section>
      <Timeline view={view} versions={versions} />
      <Failures view={view} />
    </>
  );
}

/** The way into the tasks, and where they keep their data. */
function Connections({ view: { service } }: { view: ServiceView }) {
  const domains = service.spec?.domains ?? [];
  const ports = service.endpoint?.ports ?? [];
  const volumes =
    service.spec?.task?.container?.mounts.filter((mount) => mount.kind.case === "volume" && mount.source) ??
    [];
  return (
    <p class="facts">
      {domains.map(({ name, path }) => (
        // Only a plain DNS name becomes a link.
        <a
          key={name + path}
          class="link"
          href={/^[a-z0-9.-]+$/.test(name) ? `https://${name}/${path.replace(/^\//, "")}` : undefined}
          target="_blank"
        >
          {name + path}
        </a>
      ))}
      {ports.map((port, at) => (
        <span key={at}>
          <span class="muted">port</span> {port.published || port.restrictedPublished || "any"}{" "}
          <span class="muted">to</span> {port.target || port.restrictedTarget}
          {port.protocol !== Port_Protocol.TCP && `/${Port_Protocol[port.protocol].toLowerCase()}`}
        </span>
      ))}
      {volumes.map(({ source, target }) => (
        <span key={target}>
          <span class="muted">volume</span> {source} <span class="muted">at</span> <code>{target}</code>
        </span>
      ))}
    </p>
  );
}

function NodeTasks({ name, cells, hasImages }: { name: string; cells: Cell[]; hasImages: boolean }) {
  const stateText = ({ task, look }: Cell) => {
    const state = stateOf(task);
    if (look === "running" && task.status?.runningSinceMs)
      return `up ${duration(now.value - Number(task.status.runningSinceMs))}`;
    return look === "unknown" ? look : look === "failed" && !state.isTerminal ? "restarting" : state.name;
  };
  return (
    <a class="panel tile" href={name ? nodePath(name) : undefined} data-item={name ? "" : undefined}>
      <span class={name ? "name" : "muted"}>{name || "No node yet"}</span>
      {cells.length > MOST_LISTED ? (
        <Cells cells={cells} most={48} />
      ) : (
        cells.map((cell) => (
          <span key={cell.task.id} class="task">
            <Cells cells={[cell]} />
            <span>{cell.task.slot === 0n ? "task" : `task ${cell.task.slot}`}</span>
            {hasImages && <code title={imageOf(cell.task)}>{imageOf(cell.task).split("/").at(-1)}</code>}
            <span class="muted">{stateText(cell)}</span>
          </span>
        ))
      )}
    </a>
  );
}

function Failures({ view }: { view: ServiceView }) {
  const failed = failuresOf(view);
  if (failed.length === 0) return null;
  return (
    <section aria-label="Last failures">
      <h2>Last failures</h2>
      <ol class="panel failures">
        {failed.slice(0, MOST_FAILURES).map((task) => (
          <li key={task.id}>
            <time class="muted">{time(task.status?.appliedAtMs ?? 0, true)}</time>
            <span class="muted">
              {task.slot === 0n ? slotName(task) : `task ${task.slot} on ${nameOfNode(task.nodeId)}`}
            </span>
            <span>
              <Prose text={task.status?.err.replace(/^task: /, "") ?? ""} />
            </span>
          </li>
        ))}
      </ol>
    </section>
  );
}
