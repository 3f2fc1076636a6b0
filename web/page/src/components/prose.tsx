// A text of the managers, for people without a terminal: with names in place of IDs, local times, and code set as code.

import { withLocalTimes } from "../format";
import { nameOfNode } from "../state/cluster";
import { objects } from "../state/store";
import { slotName } from "./cells";

/** A task that has left the history has no name. */
function withNames(text: string): string {
  return text.replace(/(\btask )?\b([a-z0-9]{25})\b/g, (whole, word: string | undefined, id: string) => {
    const { tasks, nodes, services } = objects.peek() ?? {};
    const task = tasks?.get(id);
    const name = task
      ? `${task.serviceAnnotations?.name ?? ""}.${slotName(task)}`
      : nodes?.has(id)
        ? nameOfNode(id)
        : services?.get(id)?.spec?.annotations?.name;
    if (name) return `${word ?? ""}${name}`;
    return word ? "a task" : whole;
  });
}

export function Prose({ text }: { text: string }) {
  const pieces = text
    // Docker's words for an exit code.
    .replaceAll(": task: non-zero exit", ": non-zero exit")
    // It has the name of its replacement.
    .replace(/\breplaced task [a-z0-9]{12}\b/, "replaced a task")
    .split(/`([^`\n]+)`/);
  return (
    <>
      {pieces.map((piece, at) =>
        at % 2 === 1 ? (
          <code key={at} class="inline">
            {piece}
          </code>
        ) : (
          withNames(withLocalTimes(piece))
        ),
      )}
    </>
  );
}
