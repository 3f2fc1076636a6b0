// The files and directories that a stack file names, and what the user has chosen for each.

import { useState } from "preact/hooks";
import { Refusal } from "../../components/field";
import type { Needs } from "../../connection/commands";
import { bytes, counted } from "../../format";
import type { Additions } from "../../state/stacks";
import { contentOf } from "../../state/values";
import type { AdditionsProps } from "./variables";

/** With the encoding, more would exceed the limit of a command's input. */
const MOST_BYTES = 3 << 20;
/** The text beside the variables stands for these. */
const ENV_FILES = [".env", "stack.env"];

type Path = Needs["paths"][number];

/** Returns the path of a file in the directory that the user has chosen. */
const inDirectory = (file: File) => file.webkitRelativePath.replace(/^[^/]*\//, "");

const isAt = (path: string, file: string) =>
  file === path || file.startsWith(path === "." ? "./" : `${path}/`);

function without(additions: Additions, path: string): Additions {
  const files = new Map([...additions.files].filter(([file]) => !isAt(path, file)));
  return { ...additions, files, volumes: additions.volumes.filter((volume) => volume !== path) };
}

function stateOf({ path, isMount, isMissing }: Path, { files, volumes }: Additions): string {
  const own = [...files].filter(([file]) => isAt(path, file));
  if (volumes.includes(path)) return "A volume, empty at first";
  if (own.length === 0 && ENV_FILES.includes(path))
    return isMissing ? "Missing: paste its text below" : "The variables below";
  if (own.length === 0) return isMissing ? (isMount ? "Not on the nodes" : "Missing") : "Added";
  const size = bytes(own.reduce((sum, [, content]) => sum + content.length, 0));
  return `${counted(own.length, "file")}, ${size}${isMount ? ", mounted read-only" : ""}`;
}

export function Files({ needs: { paths }, additions, onChange }: AdditionsProps) {
  const [error, setError] = useState("");
  const add = async (chosen: (readonly [string, File])[]) => {
    const isTooLarge = chosen.reduce((sum, [, file]) => sum + file.size, 0) > MOST_BYTES;
    setError(isTooLarge ? "these files have more than 3 MB: use a volume, or put them into the image" : "");
    if (isTooLarge) return;
    const read = async ([path, file]: readonly [string, File]) =>
      [path, contentOf(new Uint8Array(await file.arrayBuffer()))] as const;
    const contents = await Promise.all(chosen.map(read));
    onChange((last) => ({ ...last, files: new Map([...last.files, ...contents]) }));
  };
  const addMissing = async (all: File[]) => {
    const isMissing = (file: File) => paths.some((one) => one.isMissing && one.path === inDirectory(file));
    if (all.some(isMissing)) await add(all.filter(isMissing).map((file) => [inDirectory(file), file]));
    else setError("this folder has none of the missing files: choose the one that contains the stack file");
  };
  if (paths.length === 0) return null;
  return (
    <section aria-label="Files">
      <div class="heading">
        <h2>Files</h2>
        {paths.filter((one) => one.isMissing).length > 1 && (
          <Chooser label="Find them in a folder" isDirectory onChosen={addMissing} />
        )}
      </div>
      {error && <Refusal text={error} />}
      {paths.map((one) => {
        const { path, isMount } = one;
        const isChosen =
          additions.volumes.includes(path) || [...additions.files.keys()].some((file) => isAt(path, file));
        return (
          <div key={path} class="path" role="group" aria-label={path}>
            <code>{path}</code>
            <span class={one.isMissing && !isChosen ? "name warning" : "muted"}>
              {stateOf(one, additions)}
            </span>
            <span class="actions">
              {isChosen && <button onClick={() => onChange((last) => without(last, path))}>Undo</button>}
              {!isChosen && isMount && (
                <button onClick={() => onChange((last) => ({ ...last, volumes: [...last.volumes, path] }))}>
                  Use a volume
                </button>
              )}
              {!isChosen && !ENV_FILES.includes(path) && (
                <Chooser label="Add the file" onChosen={(all) => add(all.map((file) => [path, file]))} />
              )}
              {!isChosen && isMount && (
                <Chooser
                  label="Add a folder"
                  isDirectory
                  onChosen={(all) => add(all.map((file) => [`${path}/${inDirectory(file)}`, file]))}
                />
              )}
            </span>
          </div>
        );
      })}
    </section>
  );
}

interface ChooserProps {
  label: string;
  isDirectory?: boolean;
  onChosen: (files: File[]) => Promise<void>;
}

function Chooser({ label, isDirectory = false, onChosen }: ChooserProps) {
  return (
    <label class="button chooser">
      {label}
      <input
        type="file"
        ref={(input) => {
          if (input) input.webkitdirectory = isDirectory;
        }}
        onChange={({ currentTarget: input }) => {
          if (input.files?.length) void onChosen([...input.files]);
          // So that the same choice counts again.
          input.value = "";
        }}
      />
    </label>
  );
}
