// The main settings of a service.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ActionButtons } from "../../components/action-buttons";
import { Command } from "../../components/command";
import { bytes, cores } from "../../format";
import { DataKind, type Limits, type Resources, type ServiceSpec } from "../../gen/specs_pb";
import { navigate } from "../../router";
import { removeService } from "../../state/actions";
import { stackPath, type ServiceView } from "../../state/cluster";
import { editLimits, editVariables } from "../../state/edits";

const pairs = (labels: Record<string, string> = {}) =>
  Object.entries(labels)
    .sort()
    .map((pair) => pair.join("="));
const words = (list: string[] = []) =>
  list.map((word) => (/^[\w./:=@-]+$/.test(word) ? word : JSON.stringify(word))).join(" ");
const amounts = (of?: Limits | Resources) => [
  of?.nanoCpus ? `${cores(of.nanoCpus)} CPUs` : "",
  of?.memoryBytes ? bytes(of.memoryBytes) : "",
];

function modeOf({ mode }: ServiceSpec): string {
  if (mode.case === "replicated") return `replicated, ${mode.value.replicas}`;
  return mode.case?.replace("Job", " job") ?? "";
}

export function Settings({ view }: { view: ServiceView }) {
  const { id, name, service, stack } = view;
  const { spec } = service;
  const container = spec?.task?.container;
  const data = (kind: DataKind) =>
    container?.data.filter((one) => one.kind === kind).map((one) => `${one.name} → ${one.target}`);
  const rows: [string, ComponentChildren[] | undefined][] = [
    ["ID", [id]],
    ["Image", [container?.image]],
    ["Mode", [spec && modeOf(spec)]],
    ["Schedule", [spec?.schedule?.times]],
    ["Entrypoint", [words(container?.entrypoint)]],
    ["Command", [words(container?.args)]],
    ["User", [container?.user]],
    ["Health check", [words(container?.health?.test)]],
    ["Environment", container?.env.map((entry) => <Variable key={entry} entry={entry} />)],
    ["Secrets", data(DataKind.SECRET)],
    ["Configs", data(DataKind.CONFIG)],
    [
      "Mounts",
      container?.mounts.map(
        (one) =>
          `${one.source || (one.kind.case ?? "")} → ${one.target}${one.readOnly ? " (read-only)" : ""}`,
      ),
    ],
    ["Limits", amounts(spec?.task?.limits)],
    ["Reservations", amounts(spec?.task?.reservations)],
    ["Constraints", spec?.task?.placement?.constraints],
    ["Depends on", spec?.dependsOn.map((dependency) => dependency.service)],
    ["Labels", pairs(spec?.annotations?.labels)],
    ["Container labels", pairs(container?.labels)],
  ];
  const given = rows
    .map(([title, values = []]) => ({ title, values: values.filter(Boolean) }))
    .filter((row) => row.values.length > 0);
  return (
    <>
      <div class="toolbar">
        <ActionButtons actions={[editVariables(view), editLimits(view)]} />
        <button
          onClick={() =>
            navigate(stack ? stackPath(stack, "file") : `/stacks?from=${encodeURIComponent(name)}`)
          }
        >
          {stack ? "Open the stack file" : "Export as a stack file"}
        </button>
        <ActionButtons actions={[removeService(name)]} />
      </div>
      <dl class="panel settings">
        {given.map(({ title, values }) => (
          <div key={title}>
            <dt>{title}</dt>
            <dd>
              {values.map((value, at) => (
                <code key={at}>{value}</code>
              ))}
            </dd>
          </div>
        ))}
        <div>
          <dt>All settings</dt>
          <dd>
            <Command text={`swarmctl service inspect ${name}`} />
          </dd>
        </div>
      </dl>
    </>
  );
}

/** Values are often passwords, and screens are shared. */
function Variable({ entry }: { entry: string }) {
  const [isShown, setShown] = useState(false);
  const [name = "", ...value] = entry.split("=");
  return (
    <>
      {name}=
      {isShown ? (
        value.join("=")
      ) : (
        <button class="masked" aria-label={`Show ${name}`} onClick={() => setShown(true)}>
          ••••••
        </button>
      )}
    </>
  );
}
