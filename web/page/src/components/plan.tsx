// A dry run: its steps as a list, and its tasks as cells on their nodes.

import type { Change, Note, Plan, Step } from "../connection/commands";
import { compare, counted, groupBy, sentence, withoutDigest } from "../format";
import type { Task } from "../gen/objects_pb";
import { nameOfNode, services, type ServiceView } from "../state/cluster";
import { Cells } from "./cells";
import { Differences } from "./differences";
import { Prose } from "./prose";

const MOST_STEPS = 50;
const MOST_NODES = 12;
const MOST_PLANNED = 24;

export function Notes({ notes }: { notes: Note[] }) {
  return (
    <>
      {notes.map(({ text, isWarning }, at) => (
        <p key={at} class={isWarning ? "note warning" : "note"}>
          <Prose text={isWarning ? `Warning: ${text}` : text} />
        </p>
      ))}
    </>
  );
}

export function Changes({ changes }: { changes: Change[] }) {
  return (
    <>
      {changes.map(({ sign, object, fields }) => (
        <section key={object} class="panel changed" aria-label={`Changes of ${object}`}>
          <span class="name">{sentence(object)}</span> {sign === "+" && "is created"}
          {sign === "-" && <span class="name failure">is removed</span>}
          <Differences fields={fields} />
        </section>
      ))}
    </>
  );
}

const detailOf = (step: Step) =>
  [step.Action === "start" && withoutDigest(step.Image), step.Reason].filter(Boolean).join(" · ");

export function Steps({ plan: { steps, notes } }: { plan: Plan }) {
  return (
    <>
      <Notes notes={notes} />
      {steps.length === 0 && <p class="note">No task would start or stop.</p>}
      <ol class="steps" aria-label="Dry run">
        {steps.slice(0, MOST_STEPS).map((step, at) => (
          <li key={at} class={["wait", "pause", "give up"].includes(step.Action) ? "warning" : ""}>
            <span class="muted count">{steps[at - 1]?.Step !== step.Step && step.Step}</span>
            <span>
              {step.Action} <span class="name">{step.Name}</span>
              {step.Node && ` ${step.Action === "move" ? "to" : "on"} ${step.Node}`}{" "}
              <span class="muted">{detailOf(step) && <Prose text={detailOf(step)} />}</span>
            </span>
          </li>
        ))}
      </ol>
      {steps.length > MOST_STEPS && (
        <p class="note">And {counted(steps.length - MOST_STEPS, "more step")}.</p>
      )}
    </>
  );
}

/** Returns the services that the steps concern, and those with one of `names`. */
export function affectedBy(steps: Step[], names: string[]): ServiceView[] {
  const all = new Set([...names, ...steps.flatMap(({ Name }) => [Name, Name.replace(/\.\d+$/, "")])]);
  return services.value.filter((view) => all.has(view.name));
}

const keyOfStep = (step: Step) => `${step.Name} ${step.Node}`;

function keyOfTask({ serviceAnnotations, slot, nodeId }: Task): string {
  return `${serviceAnnotations?.name ?? ""}${slot === 0n ? "" : `.${slot}`} ${nameOfNode(nodeId)}`;
}

interface PictureProps {
  views: ServiceView[];
  steps: Step[];
  /** Once the commands run: the IDs of the tasks from before. */
  earlier?: Set<string>;
}

/** The tasks of some services by node. Those that will stop are pale, and those that will start are dashed until they exist. */
export function Picture({ views, steps, earlier }: PictureProps) {
  const isNew = (task: Task) => earlier?.has(task.id) === false;
  const stopping = new Set(steps.filter((step) => step.Action === "stop").map(keyOfStep));
  const started = new Set(views.flatMap((view) => view.tasks.filter(isNew)).map(keyOfTask));
  const planned = groupBy(
    steps.filter((step) => step.Action === "start" && !started.has(keyOfStep(step))),
    (step) => step.Node,
  );
  const cells = groupBy(
    views
      .flatMap((view) => view.cells)
      .map((cell) => ({
        ...cell,
        isOld: cell.isOld || (!isNew(cell.task) && stopping.has(keyOfTask(cell.task))),
      })),
    (cell) => nameOfNode(cell.task.nodeId),
  );
  const changing = new Set(steps.map((step) => step.Node));
  const names = [...new Set([...cells.keys(), ...planned.keys(), ...[...changing].filter(Boolean)])].sort(
    compare,
  );
  // In a large cluster, the nodes that change come first.
  if (names.length > MOST_NODES) names.sort((a, b) => Number(changing.has(b)) - Number(changing.has(a)));
  if (names.length === 0) return null;
  return (
    <ul class="panel picture" aria-label="Tasks by node">
      {names.slice(0, MOST_NODES).map((name) => {
        const starts = planned.get(name) ?? [];
        return (
          <li key={name}>
            <span class={name ? "name" : "muted"}>{name || "No node yet"}</span>
            <Cells cells={cells.get(name) ?? []} />
            <span class="cells muted">
              {starts.slice(0, MOST_PLANNED).map((step, at) => (
                <i key={at} class="cell planned" title={`${step.Name}, planned`} />
              ))}
              {starts.length > MOST_PLANNED && `${starts.length} in all`}
            </span>
          </li>
        );
      })}
      {names.length > MOST_NODES && <li class="muted">{counted(names.length - MOST_NODES, "more node")}</li>}
    </ul>
  );
}
