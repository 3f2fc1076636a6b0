// The actions of stacks, and the texts that are being edited.

import { signal } from "@preact/signals";
import type { Action } from "./actions";

/** An edited file. */
export interface Draft {
  text: string;
  /** The export on which it is based, and the version of the stack then. */
  base: string;
  version: string;
}

/** The version of a stack that does not exist. */
export const NO_VERSION = "none";

/** By stack; a new one has no name. They outlive their screen, and are never stored, because variables may be passwords. */
export const drafts = signal<ReadonlyMap<string, Draft>>(new Map());

export function setDraft(stack: string, draft?: Draft): void {
  const next = new Map(drafts.peek());
  if (draft && draft.text !== draft.base) next.set(stack, draft);
  else next.delete(stack);
  drafts.value = next;
}

addEventListener("beforeunload", (event) => {
  if (drafts.peek().size > 0) event.preventDefault();
});

export function deploy(stack: string, { text, version }: Draft, onApplied: () => void): Action {
  const isNew = version === NO_VERSION;
  return {
    label: "Deploy",
    title: `Deploy stack ${stack}`,
    description: isNew
      ? undefined
      : "The next deploy from your repository or CI reverts this, unless you change the file there too.",
    fields: isNew
      ? []
      : [{ type: "checkbox", label: "Remove what is no longer in the file. Volumes stay", initial: "on" }],
    commands: (prune) => [["stack", "deploy", "--if-version", version, ...(prune ? ["--prune"] : []), stack]],
    input: () => new TextEncoder().encode(text),
    onApplied,
  };
}

export const stackActions = (stack: string): Action[] => [
  {
    label: "Roll back",
    title: `Roll back stack ${stack}`,
    description: "Undoes the last deploy. The data in volumes stays as it is.",
    commands: () => [["stack", "rollback", stack]],
  },
  {
    label: "Remove",
    title: `Remove stack ${stack}`,
    loss: "Its services, networks, configs and secrets are deleted. Its volumes stay.",
    commands: () => [["stack", "rm", stack]],
  },
];
