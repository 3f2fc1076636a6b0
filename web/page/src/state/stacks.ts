// The actions of stacks, and the texts that are being edited.

import { signal } from "@preact/signals";
import { permitted } from "../connection/commands";
import type { Action } from "./actions";
import { contentOf } from "./values";

/** What the user has added to a stack file. It travels with each check and deploy. */
export interface Additions {
  /** The text of `.env`. */
  env: string;
  /** The values in the form, which take precedence. */
  variables: ReadonlyMap<string, string>;
  /** Contents by path, encoded as in values.ts. */
  files: ReadonlyMap<string, string>;
  /** The mounted directories that become volumes. */
  volumes: string[];
}

export const NO_ADDITIONS: Additions = { env: "", variables: new Map(), files: new Map(), volumes: [] };

/** An edited file. */
export interface Draft {
  text: string;
  additions: Additions;
  /** The export on which it is based, and the version of the stack then. */
  base: string;
  version: string;
}

export const NEW_STACK_PATH = "/stacks?new";

export const mayDeploy = () => permitted(["stack", "deploy"]) !== undefined;

/** The version of a stack that does not exist. */
export const NO_VERSION = "none";

/** By stack; a new one has no name. They outlive their screen, and are never stored, because variables may be passwords. */
export const drafts = signal<ReadonlyMap<string, Draft>>(new Map());

export function setDraft(stack: string, draft?: Draft): void {
  const next = new Map(drafts.peek());
  if (draft && (draft.text !== draft.base || draft.additions !== NO_ADDITIONS)) next.set(stack, draft);
  else next.delete(stack);
  drafts.value = next;
}

addEventListener("beforeunload", (event) => {
  if (drafts.peek().size > 0) event.preventDefault();
});

/** Returns the input of a command, which ctl/cluster/src/stack/upload.rs reads. */
export function uploadOf({ text, additions: { env, variables, files, volumes } }: Draft): Uint8Array {
  const all = new Map(files);
  if (env.trim()) all.set(".env", contentOf(new TextEncoder().encode(env)));
  const encoded = Object.fromEntries([...all].map(([path, content]) => [path, btoa(content)] as const));
  return new TextEncoder().encode(
    JSON.stringify({ text, variables: Object.fromEntries(variables), files: encoded, volumes }),
  );
}

export function deploy(stack: string, draft: Draft, onApplied: () => void): Action {
  const { version } = draft;
  const isNew = version === NO_VERSION;
  return {
    label: "Preview and deploy",
    tone: "primary",
    title: `Deploy stack ${stack}`,
    description: isNew
      ? "Creates the services of the file, with their networks, volumes, secrets and configs."
      : "Updates the services that differ from the file. The next deploy from your repository or CI reverts this, unless you change the file there too.",
    fields: isNew
      ? []
      : [{ type: "checkbox", label: "Remove what is no longer in the file. Volumes stay", initial: "on" }],
    commands: (prune) => [["stack", "deploy", "--if-version", version, ...(prune ? ["--prune"] : []), stack]],
    input: () => uploadOf(draft),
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
    tone: "danger",
    title: `Remove stack ${stack}`,
    loss: "Its services, networks, configs and secrets are deleted. Its volumes stay.",
    commands: () => [["stack", "rm", stack]],
  },
];
