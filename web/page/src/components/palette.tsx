// Ctrl-K: finds any object or action.

import { signal } from "@preact/signals";
import { useState } from "preact/hooks";
import { isPermitted, nodeApi } from "../connection/api";
import { navigate, SCREENS } from "../router";
import { isOffered, nodeActions, open, serviceActions, volumeCopies, type Action } from "../state/actions";
import { nodePath, nodes, servicePath, services, stackPath } from "../state/cluster";
import { nameOf, useData, type Data } from "../state/data";
import { createData, editLimits, editVariables } from "../state/edits";
import { restore } from "../state/restore";
import { stackActions } from "../state/stacks";
import { isLive } from "../state/store";
import { Dialog } from "./dialog";

const MOST_RESULTS = 12;

export const isPaletteOpen = signal(false);

interface Entry {
  kind: string;
  text: string;
  target: string | Action;
}

function entries(data: Data): Entry[] {
  const link = (kind: string, text: string, target: string) => ({ kind, text, target });
  const inData = (kind: string, names: string[] = []) =>
    [...new Set(names)].map((name) => link(kind, name, `/data?q=${encodeURIComponent(name)}`));
  const stacks = [...new Set(services.value.map((view) => view.stack))].filter(Boolean);
  const volumes = data.volumes.value?.filter((view) => !view.isShared) ?? [];
  const others = [
    ...services.value.flatMap((view) => [editVariables(view), editLimits(view)]),
    ...stacks.flatMap(stackActions),
    ...volumes.flatMap(({ name }) => [restore(name), ...volumeCopies(name)]),
    createData("secret"),
    createData("config"),
  ].filter(isOffered);
  const actions = isLive.value
    ? [...services.value.flatMap(serviceActions), ...nodes.value.flatMap(nodeActions), ...others]
    : [];
  return [
    ...SCREENS.map(({ path, label }) => link("screen", label, path)),
    ...services.value.map(({ name }) => link("service", name, servicePath(name))),
    ...nodes.value.map(({ name, reference }) => link("node", name, nodePath(reference))),
    ...stacks.map((stack) => link("stack", stack, stackPath(stack))),
    ...inData(
      "volume",
      data.volumes.value?.map(({ name }) => name),
    ),
    ...inData(
      "domain",
      data.domains.value?.map(({ domain }) => domain?.name ?? ""),
    ),
    ...inData(
      "secret",
      data.secrets.value?.map(({ object }) => nameOf(object)),
    ),
    ...inData(
      "config",
      data.configs.value?.map(({ object }) => nameOf(object)),
    ),
    ...inData("network", data.networks.value?.map(nameOf)),
    ...services.value.map(({ name }) => link("", `Logs of ${name}`, servicePath(name, "logs"))),
    ...stacks.map((stack) => link("", `File of stack ${stack}`, stackPath(stack, "file"))),
    ...(isPermitted(nodeApi.exec) ? services.value : []).map(({ name }) =>
      link("", `Shell in ${name}`, servicePath(name, "shell")),
    ),
    ...actions.map((action) => ({ kind: "action", text: action.title, target: action })),
  ];
}

/** Returns the entries with every word of the query. Those that have the words as whole names come first. */
function search(all: Entry[], query: string): Entry[] {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  const score = ({ text }: Entry) => {
    const names = text.toLowerCase().split(" ");
    return (
      words.filter((word) => names.includes(word)).length +
      words.filter((word) => names.some((name) => name.endsWith(`_${word}`))).length / 2
    );
  };
  // Without spaces, so that `rollback` finds `Roll back`.
  const found = all.filter(({ kind, text }) =>
    words.every((word) => `${text.replaceAll(" ", "")} ${kind}`.toLowerCase().includes(word)),
  );
  return found
    .map((entry) => ({ entry, score: score(entry) }))
    .sort((a, b) => b.score - a.score)
    .map(({ entry }) => entry);
}

export function Palette() {
  const [query, setQuery] = useState("");
  const [wanted, setWanted] = useState(0);
  const results = search(entries(useData()), query).slice(0, MOST_RESULTS);
  const selected = Math.min(wanted, results.length - 1);
  const close = () => (isPaletteOpen.value = false);
  const choose = ({ target }: Entry) => {
    close();
    if (typeof target === "string") navigate(target);
    else void open(target);
  };
  const handleKey = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: results.length - 1 }[event.key];
    if (step !== undefined) setWanted((selected + step) % results.length || 0);
    else if (event.key === "Enter" && results[selected]) choose(results[selected]);
    else return;
    event.preventDefault();
  };
  return (
    <Dialog kind="palette" label="Search" onClose={close}>
      <input
        type="text"
        role="combobox"
        aria-label="Find an object or an action"
        aria-expanded="true"
        aria-controls="results"
        aria-activedescendant={`result-${selected}`}
        placeholder="Find an object or an action, such as “scale web”"
        autocapitalize="off"
        spellcheck={false}
        value={query}
        onKeyDown={handleKey}
        onInput={(event) => {
          setQuery(event.currentTarget.value);
          setWanted(0);
        }}
      />
      <ul id="results" role="listbox">
        {results.map((entry, at) => (
          <li
            key={at}
            id={`result-${at}`}
            role="option"
            aria-selected={at === selected}
            onClick={() => choose(entry)}
          >
            <span>{entry.text}</span> <span class="muted">{entry.kind}</span>
          </li>
        ))}
        {results.length === 0 && <li class="muted">Nothing found.</li>}
      </ul>
    </Dialog>
  );
}
