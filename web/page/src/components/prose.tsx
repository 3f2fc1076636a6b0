// A text of the managers, for people without a terminal: with names in place of IDs, local times, and code set as code.

import { withLocalTimes } from "../format";
import { nameOfNode } from "../state/cluster";
import { objects } from "../state/store";
import { slotName } from "./cells";

const SHORT_ID = 7;

/** A task that has left the history has no name, so its ID is only shortened. */
function withNames(text: string): string {
  return text.replace(/(\btask )?\b([a-z0-9]{25})\b/g, (whole, word: string | undefined, id: string) => {
    const { tasks, nodes, services } = objects.peek() ?? {};
    const task = tasks?.get(id);
    const name = task
      ? `${task.serviceAnnotations?.name ?? ""}.${slotName(task)}`
      : nodes?.has(id)
        ? nameOfNode(id)
        : services?.get(id)?.spec?.annotations?.name;
    return name || word ? `${word ?? ""}${name ?? id.slice(0, SHORT_ID)}` : whole;
  });
}

export function Prose({ text }: { text: string }) {
  // Docker's words for an exit code.
  const pieces = text.replaceAll(": task: non-zero exit", ": non-zero exit").split(/`([^`\n]+)`/);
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
