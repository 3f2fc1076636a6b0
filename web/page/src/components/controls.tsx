// Inputs whose values are in the URL.

import { useEffect, useRef, useState } from "preact/hooks";
import { parameter, setParameters } from "../router";

/** Edits the parameter `q`. `delayMs`: for searches that cost a call. */
export function Search({ label, delayMs = 0 }: { label: string; delayMs?: number }) {
  const [pending, setPending] = useState<string | undefined>(undefined);
  const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  useEffect(() => () => clearTimeout(timer.current), []);
  const apply = (q: string) => {
    setParameters({ q });
    setPending(undefined);
  };
  const change = (q: string) => {
    setPending(q);
    clearTimeout(timer.current);
    if (delayMs > 0) timer.current = setTimeout(apply, delayMs, q);
    else apply(q);
  };
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      autocapitalize="off"
      spellcheck={false}
      value={pending ?? parameter("q")}
      onInput={(event) => change(event.currentTarget.value)}
    />
  );
}

/** True if each word of the search is in one of the texts. */
export function matches(texts: string[]): boolean {
  const all = texts.join(" ").toLowerCase();
  return parameter("q")
    .toLowerCase()
    .split(/\s+/)
    .every((word) => all.includes(word));
}

interface ChoiceProps {
  label: string;
  name: string;
  value: string;
  /** Values with their labels. */
  options: [string, string][];
}

export function Choice({ label, name, value, options }: ChoiceProps) {
  return (
    <select
      aria-label={label}
      value={value}
      onChange={(event) => setParameters({ [name]: event.currentTarget.value })}
    >
      {options.map(([option, text]) => (
        <option key={option} value={option}>
          {text}
        </option>
      ))}
    </select>
  );
}
