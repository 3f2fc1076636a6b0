// The fields of an action that hold more than a line: names with values, and the content of a file.

import { useState } from "preact/hooks";
import { counted } from "../format";
import { bytesOf, contentOf, pairsOf, type Pair } from "../state/values";
import type { InputProps } from "./field";

/** More than any secret or config may have. The command names the exact limit. */
const MOST_BYTES = 1 << 20;
export const PLAIN = { autocapitalize: "off", autocomplete: "off", spellcheck: false } as const;

export function Pairs({ field: { label, isSecret }, value, isLocked, onChange }: InputProps) {
  const pairs = pairsOf(value);
  const set = (next: Pair[]) => onChange(JSON.stringify(next));
  const [isAdded, setAdded] = useState(false);
  return (
    <fieldset class="pairs" disabled={isLocked}>
      {pairs.map(([name, text], at) => (
        <div key={at}>
          <input
            {...PLAIN}
            aria-label={`${label} ${at + 1}`}
            placeholder="Name"
            value={name}
            ref={(input) => {
              if (!isAdded || at < pairs.length - 1 || !input) return;
              input.focus();
              setAdded(false);
            }}
            onInput={(event) => set(pairs.with(at, [event.currentTarget.value, text]))}
          />
          <textarea
            {...PLAIN}
            aria-label={`Value of ${name}`}
            class={isSecret ? "secret" : ""}
            rows={Math.min(6, text.split("\n").length)}
            value={text}
            onInput={(event) => set(pairs.with(at, [name, event.currentTarget.value]))}
          />
          <button type="button" aria-label={`Remove ${name}`} onClick={() => set(pairs.toSpliced(at, 1))}>
            ×
          </button>
        </div>
      ))}
      <button
        type="button"
        onClick={() => {
          set([...pairs, ["", ""]]);
          setAdded(true);
        }}
      >
        Add a {label.toLowerCase()}
      </button>
    </fieldset>
  );
}

/** Returns undefined for bytes that a text area would change. */
function textOf(content: string): string | undefined {
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytesOf(content));
  return /[\r\0\ufffd]/.test(text) ? undefined : text;
}

export function Content({
  field: { label, isSecret, initial },
  value,
  isLocked,
  isFirst,
  onChange,
}: InputProps) {
  const [text, setText] = useState(() => textOf(initial));
  const [file, setFile] = useState("");
  const type = (typed: string) => {
    setText(typed);
    // A pasted password often ends with a line break, which would become part of it.
    const meant = isSecret ? typed.replace(/^([^\n]*)\n+$/, "$1") : typed;
    onChange(contentOf(new TextEncoder().encode(meant)));
  };
  const load = async (chosen?: File) => {
    if (!chosen) return;
    const content = contentOf(new Uint8Array(await chosen.slice(0, MOST_BYTES).arrayBuffer()));
    setFile(chosen.name);
    setText(isSecret ? undefined : textOf(content));
    onChange(content);
  };
  return (
    <fieldset class="content" disabled={isLocked}>
      {text === undefined ? (
        <p>{file || "The content has binary data or Windows line endings. Choose a file to replace it."}</p>
      ) : (
        <label class="field">
          {label}
          <textarea
            {...PLAIN}
            autofocus={isFirst}
            class={isSecret ? "secret" : ""}
            rows={isSecret ? 3 : 14}
            value={text}
            onInput={(event) => type(event.currentTarget.value)}
          />
        </label>
      )}
      <p class="facts">
        <label class="file">
          Choose a file
          <input type="file" onChange={(event) => void load(event.currentTarget.files?.[0])} />
        </label>
        <span class="muted">
          {counted(value.length, "byte")}
          {isSecret && value.endsWith("\n") && ", ending with a line break"}
        </span>
      </p>
    </fieldset>
  );
}
