// The input of an action.

import { useEffect, useState } from "preact/hooks";
import type { Note } from "../connection/commands";
import { messageOf } from "../connection/polling";
import { sentence } from "../format";
import type { Field, Option } from "../state/actions";
import { Content, Pairs } from "./editors";
import { Notes } from "./plan";
import { Prose } from "./prose";

export interface InputProps {
  field: Field;
  value: string;
  isLocked: boolean;
  /** It gets the focus. */
  isFirst: boolean;
  onChange: (value: string) => void;
}

export function Input(props: InputProps) {
  const { field, value, isLocked, isFirst, onChange } = props;
  const { type, label } = field;
  if (type === "list") return <List {...props} />;
  if (type === "pairs") return <Pairs {...props} />;
  if (type === "content") return <Content {...props} />;
  if (type === "checkbox")
    return (
      <label class="check">
        <input
          type="checkbox"
          disabled={isLocked}
          checked={value !== ""}
          onChange={(event) => onChange(event.currentTarget.checked ? "on" : "")}
        />
        {label}
      </label>
    );
  return (
    <label class="field">
      {label}
      <input
        {...(type === "number" ? { type, min: 0 } : { type })}
        autofocus={isFirst}
        placeholder={field.placeholder}
        autocapitalize="off"
        spellcheck={false}
        disabled={isLocked}
        value={value}
        onFocus={(event) => {
          if (type === "number") event.currentTarget.select();
        }}
        onInput={(event) => onChange(event.currentTarget.value)}
      />
    </label>
  );
}

/** Loads its entries once, so that none moves while the user chooses. */
function List({ field: { label, load }, value, isLocked, onChange }: InputProps) {
  const [list, setList] = useState<{ options: Option[]; notes: Note[] }>();
  const [error, setError] = useState<string>();
  useEffect(() => {
    const controller = new AbortController();
    load?.(controller.signal).then(
      (loaded) => {
        setList(loaded);
        // An incomplete list may lack the newest entry.
        if (loaded.notes.length === 0) onChange(loaded.options.find((one) => one.isDefault)?.value ?? "");
      },
      (error: unknown) => setError(messageOf(error)),
    );
    return () => controller.abort();
  }, []);
  if (error !== undefined) return <Refusal text={error} />;
  if (!list)
    return (
      <p class="note" aria-busy="true">
        Reading the {label.toLowerCase()}…
      </p>
    );
  const shown = list.options.filter((option) => !isLocked || option.value === value);
  return (
    <>
      <Notes notes={list.notes} />
      <div class="panel options" role="radiogroup" aria-label={label}>
        {shown.length === 0 && <p class="muted">There are no {label.toLowerCase()}.</p>}
        {shown.map((option) => (
          <label key={option.value} class="check">
            <input
              type="radio"
              name="option"
              disabled={isLocked}
              checked={option.value === value}
              onChange={() => onChange(option.value)}
            />
            <span>
              {option.label} <span class="muted">{option.detail}</span>
            </span>
          </label>
        ))}
      </div>
    </>
  );
}

export function Refusal({ text }: { text: string }) {
  return (
    <p class="refusal" role="alert">
      <Prose text={sentence(text)} />
    </p>
  );
}
