// Now: what needs attention, and why.

import { Cells } from "../components/cells";
import { ProblemCard, toneOf } from "../components/problem";
import { HOUR_MS, ServiceList } from "../components/service-list";
import { counted, time, withoutDigest } from "../format";
import type { ClusterEvent } from "../gen/control_pb";
import { changes } from "../state/changes";
import { nameOfNode, nodePath, nodes, servicePath, services } from "../state/cluster";
import { isDiagnosed, problemById, problems } from "../state/problems";
import { freshness } from "../state/store";
import { useHistory } from "../state/usage";
import { statusOf } from "./nodes";
import { NoServices } from "./services";

/** Larger clusters have a link to the lists instead. */
const MOST_PROBLEMS = 20;
const MOST_SERVICES = 30;
const MOST_NODES = 24;

function headline(): string {
  const count = (kind: string) => problems.value.filter((problem) => problem.kind === kind).length;
  const [unwell, unwellNodes, all] = [count("service"), count("node"), services.value.length];
  if (freshness.value.state !== "live") return "The current state is unknown";
  if (unwell + unwellNodes > 0) {
    const parts = [
      unwell > 0 && `${unwell} of ${counted(all, "service")}`,
      unwellNodes > 0 && counted(unwellNodes, "node"),
    ];
    return `${parts.filter(Boolean).join(" and ")} ${unwell + unwellNodes === 1 ? "needs" : "need"} attention`;
  }
  if (count("cluster") > 0) return "The cluster needs attention";
  if (all === 0) return "Ready for the first service";
  if (!isDiagnosed.value) return "Checking…";
  const isChanging = services.value.filter(
    (view) =>
      view.isUpdating ||
      (!view.isJob && view.cells.some((cell) => !["running", "complete"].includes(cell.look))),
  ).length;
  if (isChanging > 0)
    return `${isChanging} of ${counted(all, "service")} ${isChanging === 1 ? "is" : "are"} changing`;
  return all === 1 ? "The service is healthy" : `All ${all} services are healthy`;
}

export function Now() {
  const all = services.value;
  return (
    <>
      <h1 aria-live="polite">{headline()}</h1>
      <div class="now">
        <div>
          {problems.value.slice(0, MOST_PROBLEMS).map((problem) => (
            <ProblemCard key={problem.id} problem={problem} isBrief />
          ))}
          {problems.value.length > MOST_PROBLEMS && (
            <a class="more" href="/services?show=problems" data-item>
              Show all services that need attention
            </a>
          )}
          {all.length === 0 ? (
            <NoServices />
          ) : all.length <= MOST_SERVICES ? (
            <AllServices />
          ) : (
            <a class="more" href="/services" data-item>
              Show all {all.length} services
            </a>
          )}
          <NodeTiles />
        </div>
        <aside aria-label="Changes">
          <h2>Changes</h2>
          {changes.value.length === 0 && <p class="muted">None in the last 24 hours.</p>}
          <ol class="changes">
            {changes.value.map((event) => (
              <Change key={`${event.position?.index ?? 0} ${event.position?.number ?? 0}`} event={event} />
            ))}
          </ol>
        </aside>
      </div>
    </>
  );
}

function AllServices() {
  return <ServiceList services={services.value} usage={useHistory(HOUR_MS)} />;
}

function NodeTiles() {
  const all = nodes.value;
  return (
    <section aria-label="Nodes">
      <h2>Nodes</h2>
      <div class="tiles">
        {all.slice(0, MOST_NODES).map((view) => (
          <a key={view.id} class="panel tile" href={nodePath(view.name)} data-item>
            <span class="title">
              <span class={`name ${toneOf(problemById.value.get(view.id))}`}>{view.name}</span>{" "}
              <span class="muted">{statusOf(view)}</span>
            </span>
            {view.cells.length > 0 ? <Cells cells={view.cells} /> : <span class="cells muted">No tasks</span>}
          </a>
        ))}
      </div>
      {all.length > MOST_NODES && (
        <a class="more" href="/nodes" data-item>
          Show all {all.length} nodes
        </a>
      )}
    </section>
  );
}

const ACTIONS = new Map([
  ["create", "created"],
  ["update", "updated"],
  ["remove", "removed"],
]);

function Change({ event: { id, type, action, atMs, attributes } }: { event: ClusterEvent }) {
  const update = attributes["updatestate.new"];
  // A node reports its name after it has joined.
  const name = attributes.name || (type === "node" ? nameOfNode(id) : "");
  const fields = Object.keys(attributes).filter(
    (key) => key.endsWith(".new") && !key.startsWith("updatestate"),
  );
  const lines = fields.sort().map((key) => {
    const field = key.slice(0, -".new".length);
    return `${field} ${withoutDigest(attributes[`${field}.old`] || "none")} → ${withoutDigest(attributes[key] || "none")}`;
  });
  const progress =
    update &&
    fields.length === 0 &&
    `${update.startsWith("rollback") || update === "updating" ? "" : "update "}${update}`;
  const verb = progress ? progress.replace("_", " ") : (ACTIONS.get(action) ?? action);
  const path =
    action === "remove"
      ? undefined
      : type === "service"
        ? servicePath(name)
        : type === "node"
          ? nodePath(name)
          : undefined;
  return (
    <li>
      <time class="muted">{time(atMs)}</time>
      <div>
        {type !== "service" && `${type} `}
        <a class="name" href={path}>
          {name}
        </a>{" "}
        {verb}
        {lines.map((line) => (
          <code key={line} class="muted">
            {line}
          </code>
        ))}
      </div>
    </li>
  );
}
