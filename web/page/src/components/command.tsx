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
