import { Command } from "./command";

/** Stands in for a list without entries, with the command that fills it. */
export function Empty({ text, command }: { text: string; command?: string }) {
  return (
    <div class="panel empty">
      <p>{text}</p>
      {command && <Command text={command} />}
    </div>
  );
}
