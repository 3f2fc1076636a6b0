// Actions that edit values: variables, limits, labels, secrets and configs. Values that may be passwords are the input of their command.

import { control, unary } from "../connection/api";
import type { Words } from "../connection/commands";
import { session } from "../connection/socket";
import type { DataObject } from "../gen/objects_pb";
import { DataKind } from "../gen/specs_pb";
import type { Action, Field } from "./actions";
import type { NodeView, ServiceView } from "./cluster";
import { nameOf } from "./data";
import { bytesOf, contentOf, pairsOf, type Pair } from "./values";

export type Noun = "secret" | "config";

/** Returns the pairs that an edit adds or changes, and the names that it removes. */
function changes(before: Pair[], value: string): { put: Pair[]; removed: string[] } {
  const named = pairsOf(value).map(([name, text]): Pair => [name.trim(), text]);
  const [old, now] = [new Map(before), new Map(named.filter(([name]) => name))];
  return {
    put: [...now].filter(([name, text]) => old.get(name) !== text),
    removed: [...old.keys()].filter((name) => !now.has(name)),
  };
}

const each = (flag: string, values: string[]) => values.flatMap((value) => [flag, value]);

export function editVariables({ name, service }: ServiceView): Action {
  const before = (service.spec?.task?.container?.env ?? []).map((entry): Pair => {
    const [key = "", ...value] = entry.split("=");
    return [key, value.join("=")];
  });
  return {
    label: "Edit variables",
    title: `Edit the variables of ${name}`,
    description: "Replaces the tasks with ones that have these variables.",
    fields: [{ type: "pairs", label: "Variable", initial: JSON.stringify(before), isSecret: true }],
    needsChange: true,
    commands: (value = "") => {
      const { put, removed } = changes(before, value);
      return [
        ["service", "update", ...each("--env-rm", removed), ...(put.length > 0 ? ["--env-stdin"] : []), name],
      ];
    },
    input: (value = "") =>
      new TextEncoder().encode(JSON.stringify(Object.fromEntries(changes(before, value).put))),
  };
}

function sizeOf(bytes = 0n): string {
  const power = [3n, 2n, 1n].find((one) => bytes % 1024n ** one === 0n) ?? 0n;
  return bytes === 0n ? "" : `${bytes / 1024n ** power}${"bKMG".charAt(Number(power))}`;
}

const cpusOf = (nano = 0n) => (nano === 0n ? "" : String(Number(nano) / 1e9));

export function editLimits({ name, service }: ServiceView): Action {
  const { limits, reservations } = service.spec?.task ?? {};
  const all = [
    ["--limit-cpu", "CPU limit", cpusOf(limits?.nanoCpus), "0.5"],
    ["--limit-memory", "Memory limit", sizeOf(limits?.memoryBytes), "512M"],
    ["--reserve-cpu", "Reserved CPU", cpusOf(reservations?.nanoCpus), "0.5"],
    ["--reserve-memory", "Reserved memory", sizeOf(reservations?.memoryBytes), "512M"],
  ] as const;
  return {
    label: "Edit limits",
    title: `Edit the limits of ${name}`,
    description: "A task cannot exceed its limits, and runs only on a node that has its reservations free.",
    fields: all.map(([, label, initial, example]) => ({
      type: "text",
      label,
      initial,
      placeholder: `None. Example: ${example}`,
      isOptional: true,
    })),
    needsChange: true,
    commands: (...values) => {
      const flags = all.flatMap(([flag, , initial], at) =>
        values[at] === initial ? [] : [flag, values[at] || "0"],
      );
      return [["service", "update", ...flags, name]];
    },
  };
}

export function editLabels({ name, reference, node }: NodeView): Action {
  const before = Object.entries(node.spec?.annotations?.labels ?? {}).sort();
  return {
    label: "Edit labels",
    title: `Edit the labels of ${name}`,
    description: "Tasks whose constraints no longer match the labels leave the node.",
    fields: [{ type: "pairs", label: "Label", initial: JSON.stringify(before) }],
    needsChange: true,
    commands: (value = "") => {
      const { put, removed } = changes(before, value);
      const added = put.map((pair) => pair.join("="));
      return [["node", "update", ...each("--label-rm", removed), ...each("--label-add", added), reference]];
    },
  };
}

const content = (noun: Noun, initial = ""): Field => ({
  type: "content",
  label: noun === "secret" ? "Value" : "Content",
  initial,
  isSecret: noun === "secret",
});

/** A user who is limited to stacks can only create objects with the prefix and the label of one. */
function stackLabel(name: string): Words {
  const { stacks = [], stackLabel = "" } = session.value ?? {};
  const [stack] = stacks.filter((one) => name.startsWith(`${one}_`)).sort((a, b) => b.length - a.length);
  return stack === undefined ? [] : ["--label", `${stackLabel}=${stack}`];
}

export function createData(noun: Noun): Action {
  const [stack] = session.value?.stacks ?? [];
  return {
    label: `New ${noun}`,
    title: `Create a ${noun}`,
    description: `To use it in a stack, declare it below “${noun}s” with “external: true”.`,
    fields: [{ type: "text", label: "Name", initial: stack ? `${stack}_` : "" }, content(noun)],
    commands: (name = "") => [[noun, "create", ...stackLabel(name), name]],
    input: (_, value = "") => bytesOf(value),
  };
}

export function updateData(noun: Noun, object: DataObject): Action {
  const name = nameOf(object);
  const stack = object.spec?.annotations?.labels[session.value?.stackLabel ?? ""];
  const label = noun === "secret" ? "Rotate" : "Edit";
  const action: Action = {
    label,
    title: `${label} ${noun} ${name}`,
    description: `The services that use it get the new version.${stack ? ` The next deploy of stack ${stack} reverts this if its files provide the ${noun}.` : ""}`,
    fields: [content(noun)],
    needsChange: true,
    commands: () => [[noun, "update", name]],
    input: (value = "") => bytesOf(value),
  };
  const complete = async (): Promise<Action> => {
    const request = { kind: DataKind.CONFIG, reference: name };
    const { entry } = await unary(control.getData, request, { abort: AbortSignal.timeout(20_000) });
    return { ...action, fields: [content(noun, contentOf(entry?.object?.spec?.content))] };
  };
  return noun === "config" ? { ...action, complete } : action;
}

export const removeData = (noun: Noun, name: string): Action => ({
  label: "Remove",
  tone: "danger",
  title: `Remove ${noun} ${name}`,
  loss: `All versions of the ${noun} are deleted.`,
  commands: () => [[noun, "rm", name]],
});
