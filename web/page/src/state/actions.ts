// What a user can do, as commands of swarmctl. The sheet shows them with their dry runs, and runs them.

import { signal } from "@preact/signals";
import { control, isPermitted, unary } from "../connection/api";
import { permitted, type Note, type Words } from "../connection/commands";
import { sentence, withoutDigest } from "../format";
import type { Remedy } from "../gen/control_pb";
import { Availability } from "../gen/specs_pb";
import type { NodeView, ServiceView } from "./cluster";
import { editLabels } from "./edits";
import { summaryOf } from "./remedies";

export interface Option {
  value: string;
  label: string;
  detail: string;
  /** It is selected at first, unless an earlier one is. */
  isDefault: boolean;
}

export interface Field {
  type: "number" | "text" | "checkbox" | "list" | "pairs" | "content";
  label: string;
  /** A checkbox has `on`, or nothing. values.ts has the encodings of pairs and content. */
  initial: string;
  placeholder?: string;
  isOptional?: boolean;
  /** Its values are masked unless they are being edited. */
  isSecret?: boolean;
  /** Returns the entries of a list. */
  load?: (abort: AbortSignal) => Promise<{ options: Option[]; notes: Note[] }>;
}

export interface Action {
  /** Text of its button. */
  label: string;
  title: string;
  /** Its button is the main one of its screen, or removes something. */
  tone?: "primary" | "danger";
  /** What it does. The sheet begins with this. */
  description?: string;
  fields?: Field[];
  /** It does nothing with the initial values. */
  needsChange?: boolean;
  /** Returns the commands for the values of the fields, in order. */
  commands: (...values: (string | undefined)[]) => Words[];
  /** Returns their standard input. Other users of the machine can read arguments. */
  input?: (...values: (string | undefined)[]) => Uint8Array;
  /** Is called when a deploy has made its changes, even if their tasks fail later. */
  onApplied?: () => void;
  /** What it loses, if the server needs a confirmation. */
  loss?: string;
  /** Returns the action with details that cost a call. */
  complete?: () => Promise<Action>;
}

/** The action in the sheet. */
export const opened = signal<Action>();

export async function open(action: Action): Promise<void> {
  opened.value = (await action.complete?.().catch(() => undefined)) ?? action;
}

export const isOffered = (action: Action | false | undefined): action is Action =>
  !!action && action.commands().every(permitted);

export function serviceActions({ name, service, isJob }: ServiceView): Action[] {
  const mode = service.spec?.mode;
  const command = (verb: string) => () => [["service", verb, name]];
  const all: (Action | false)[] = [
    mode?.case === "replicated" && {
      label: "Scale",
      title: `Scale ${name}`,
      description: "Starts or stops tasks until the service has this number.",
      fields: [{ type: "number", label: "Tasks", initial: String(mode.value.replicas) }],
      commands: (count = "") => [["service", "scale", `${name}=${count}`]],
    },
    {
      label: "Change image",
      title: `Change the image of ${name}`,
      description: "Replaces the tasks with ones that run this image.",
      fields: [
        {
          type: "text",
          label: "Image",
          initial: withoutDigest(service.spec?.task?.container?.image ?? ""),
        },
      ],
      commands: (image = "") => [["service", "update", "--image", image, name]],
    },
    isJob
      ? {
          label: "Run now",
          title: `Run ${name} now`,
          description: "Runs the job once.",
          commands: command("run"),
        }
      : {
          label: "Restart",
          title: `Restart ${name}`,
          description: "Replaces the tasks with new ones that have the same settings.",
          commands: command("restart"),
        },
    (service.previousSpec !== undefined || service.pending.length > 0) && {
      label: "Roll back",
      title: `Roll back ${name}`,
      description: "Undoes the last change of the service. Its data stays as it is.",
      commands: command("rollback"),
    },
  ];
  return all.filter(isOffered);
}

export const removeService = (name: string): Action => ({
  label: "Remove",
  tone: "danger",
  title: `Remove ${name}`,
  loss: "The service is deleted with its settings and logs. Its named volumes stay.",
  commands: () => [["service", "rm", name]],
});

/** Returns the actions that copy the data of a volume now. */
export const volumeCopies = (name: string): Action[] => [
  {
    label: "Snapshot",
    title: `Take a snapshot of ${name}`,
    description: "The snapshot includes the service's other volumes, and stays on their node for a day.",
    commands: () => [["volume", "snapshot", "--together", name]],
  },
  {
    label: "Back up",
    title: `Back up ${name} now`,
    description: "Saves the volume and the other volumes of its service to the backup target.",
    commands: () => [["volume", "backup", "--together", name]],
  },
];

export const rollbackTo = (name: string, version: number): Action => ({
  label: "Roll back",
  title: `Roll back ${name} to version ${version}`,
  description: "Returns to the settings of that version. The data in volumes stays as it is.",
  commands: () => [["service", "rollback", "--to", String(version), name]],
});

export const drainCommand = (view: NodeView) => ["node", "update", "--availability", "drain", view.reference];

function drain(view: NodeView): Action {
  const action = {
    label: "Drain",
    title: `Drain ${view.name}`,
    description: "Moves its tasks to other nodes. It gets no new ones until you activate it.",
    commands: () => [drainCommand(view)],
  };
  const complete = async (): Promise<Action> => {
    if (!isPermitted(control.previewNodeLeave)) return action;
    const { moves } = await unary(
      control.previewNodeLeave,
      { reference: view.id },
      { abort: AbortSignal.timeout(20_000) },
    );
    if (moves.length === 0) return action;
    const names = moves.map(({ volume, nodeName }) => `${volume} to ${nodeName}`).join(", ");
    return {
      ...action,
      fields: [
        {
          type: "checkbox",
          label: `First move the volumes that services would wait for: ${names}`,
          initial: "on",
        },
      ],
      commands: (value) => [drainCommand(view).toSpliced(-1, 0, ...(value ? ["--move-volumes"] : []))],
    };
  };
  return { ...action, complete };
}

export function nodeActions(view: NodeView): Action[] {
  const { name, reference, node, isReady } = view;
  const all: (Action | false)[] = [
    editLabels(view),
    node.spec?.availability !== Availability.ACTIVE && {
      label: "Activate",
      title: `Activate ${name}`,
      description: "It accepts new tasks. Running tasks stay where they are.",
      commands: () => [["node", "update", "--availability", "active", reference]],
    },
    node.spec?.availability !== Availability.DRAIN && drain(view),
    !isReady && {
      label: "Remove",
      tone: "danger",
      title: `Remove ${name}`,
      loss: `Services lose the data of the volumes on ${name}. The host can return only by joining again.`,
      commands: () => [["node", "rm", reference]],
    },
  ];
  return all.filter(isOffered);
}

/** Returns undefined if a step is not a command, such as starting a machine. */
export function ofRemedy(subject: string, remedy: Remedy): Action | undefined {
  const commands = remedy.commands.map((step) => step.arguments);
  if (commands.length === 0 || commands.some((words) => words.length === 0)) return undefined;
  // An update cannot succeed before the steps after it, so it must not wait for its tasks.
  const detached = commands.map((words, at) =>
    words[0] === "service" && words[1] === "update" && at < commands.length - 1
      ? words.toSpliced(2, 0, "--detach")
      : words,
  );
  const summary = summaryOf(subject, remedy);
  return {
    label: "Preview",
    title: `Remedy for ${subject}`,
    description: `${summary ? `${sentence(summary)}. ` : ""}Result: ${remedy.effect}.`,
    commands: () => detached,
  };
}
