import type { Difference } from "../connection/commands";

/** A line for each field of a spec, with its old and new value. */
export function Differences({ fields }: { fields: Difference[] }) {
  return (
    <>
      {fields.map((one) => (
        <code key={one.field} class="difference">
          <span class="muted">{one.field}</span> {one.old && <del>{one.old}</del>}
          {one.old && one.new && " → "}
          {one.new && <ins>{one.new}</ins>}
        </code>
      ))}
    </>
  );
}
