// Now: what needs attention, and why.

import { Cells } from "../components/cells";
import { differencesOf, EventText } from "../components/event";
import { noTasks, statusOf } from "../components/node-card";
import { ProblemCard, toneOf } from "../components/problem";
import { ServiceList } from "../components/service-list";
import { counted, time } from "../format";
import { Verdict_Health } from "../gen/control_pb";
import { changes, keyOf } from "../state/changes";
import { nodePath, nodes, services } from "../state/cluster";
import { isDiagnosed, problemById, problems, verdictError, verdicts } from "../state/problems";
import { freshness } from "../state/store";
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
  if (verdictError.value !== undefined) return "The health of services is unknown";
  if (!isDiagnosed.value) return "Checking…";
  const isChanging = services.value.filter(
    (view) => verdicts.value?.get(view.id)?.health !== Verdict_Health.HEALTHY,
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
          {verdictError.value && freshness.value.state === "live" && (
            <p class="note warning">
              The managers do not report the health of services: {verdictError.value}
            </p>
          )}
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
            <ServiceList services={all} />
          ) : (
            <a class="more" href="/services" data-item>
              Show all {all.length} services
            </a>
          )}
          <NodeTiles />
        </div>
        <aside aria-label="Changes">
          <h2>Changes</h2>
          {changes.value.length === 0 && (
            <p class="muted">
              {freshness.value.state === "live" ? "None in the last 24 hours." : "Unknown."}
            </p>
          )}
          <ol class="changes">
            {changes.value.map((event) => (
              <li key={keyOf(event)}>
                <time class="muted">{time(event.atMs)}</time>
                <EventText event={event} lines={differencesOf(event)} />
              </li>
            ))}
          </ol>
        </aside>
      </div>
    </>
  );
}

function NodeTiles() {
  const all = nodes.value;
  return (
    <section aria-label="Nodes">
      <h2>Nodes</h2>
      <div class="tiles">
        {all.slice(0, MOST_NODES).map((view) => (
          <a key={view.id} class="panel tile" href={nodePath(view.reference)} data-item>
            <span class="title">
              <span class={`name ${toneOf(problemById.value.get(view.id))}`}>{view.name}</span>{" "}
              <span class="muted">{statusOf(view)}</span>
            </span>
            {view.cells.length > 0 ? (
              <Cells cells={view.cells} />
            ) : (
              <span class="cells muted">{noTasks()}</span>
            )}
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
