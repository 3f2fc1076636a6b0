import { useState } from "preact/hooks";

/** A line for a terminal, with a button that copies it. */
export function Command({ text }: { text: string }) {
  const [label, setLabel] = useState("Copy");
  const copy = async () => {
    setLabel(
      await navigator.clipboard.writeText(text).then(
        () => "Copied",
        () => "Not copied",
      ),
    );
    setTimeout(() => setLabel("Copy"), 1500);
  };
  return (
    <div class="command">
      <code>{text}</code>
      <button type="button" onClick={() => void copy()}>
        {label}
      </button>
    </div>
  );
}

/** Commands that a button runs, for those who want to see or copy them. */
export function FoldedCommands({ lines }: { lines: string[] }) {
  if (lines.length === 0) return null;
  return (
    <details class="folded">
      <summary>{lines.length === 1 ? "Command" : "Commands"}</summary>
      {lines.map((line, at) => (
        <Command key={at} text={line} />
      ))}
    </details>
  );
}
