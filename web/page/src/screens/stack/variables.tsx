// The variables of a stack file as a form, and the text of `.env`.

import { PLAIN } from "../../components/editors";
import type { Needs } from "../../connection/commands";
import type { Additions } from "../../state/stacks";

export interface AdditionsProps {
  needs: Needs;
  additions: Additions;
  onChange: (edit: (additions: Additions) => Additions) => void;
}

/** Names whose values are masked unless they are being edited, because screens are shared. */
const SENSITIVE = /pass|pw|secret|token|key/i;

function hintOf({ isSet, isOptional, default: fallback }: Needs["variables"][number]): string {
  if (isSet) return "From .env";
  if (fallback) return `Default: ${fallback}`;
  return isOptional ? "Optional" : "Not set";
}

export function Variables({ needs, additions: { variables, env }, onChange }: AdditionsProps) {
  // A value that the file no longer uses still reaches `env_file: .env`, so it stays in sight.
  const unused = [...variables.keys()].filter((name) => !needs.variables.some((one) => one.name === name));
  const all = [
    ...needs.variables,
    ...unused.map((name) => ({ name, default: "", isOptional: true, isSet: false })),
  ];
  const set = (name: string, value: string) =>
    onChange((additions) => {
      const next = new Map(additions.variables).set(name, value);
      if (!value) next.delete(name);
      return { ...additions, variables: next };
    });
  return (
    <section aria-label="Variables">
      <h2>Variables</h2>
      {all.length === 0 && (
        <p class="muted">
          Each <code>{"${NAME}"}</code> in the file gets a field here.
        </p>
      )}
      {all.map((variable) => (
        <label key={variable.name} class="field">
          <code>{variable.name}</code>
          <input
            {...PLAIN}
            class={`${SENSITIVE.test(variable.name) ? "secret" : ""} ${hintOf(variable) === "Not set" ? "unset" : ""}`}
            placeholder={hintOf(variable)}
            value={variables.get(variable.name) ?? ""}
            onInput={(event) => set(variable.name, event.currentTarget.value)}
          />
        </label>
      ))}
      <label class="field">
        <span>
          Text of <code>.env</code> or <code>stack.env</code>
        </span>
        <textarea
          {...PLAIN}
          rows={4}
          class="secret"
          placeholder="NAME=value"
          value={env}
          onInput={({ currentTarget: { value } }) => onChange((additions) => ({ ...additions, env: value }))}
        />
      </label>
    </section>
  );
}
