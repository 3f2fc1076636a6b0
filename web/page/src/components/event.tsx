import { withoutDigest } from "../format";
import { nameOfNode, nodePath, servicePath } from "../state/cluster";

/** The parts of an event or an audit record. */
export interface Happening {
  id: string;
  type: string;
  action: string;
  attributes: Record<string, string>;
}

const ACTIONS = new Map([
  ["create", "created"],
  ["update", "updated"],
  ["remove", "removed"],
]);

const changedFields = ({ attributes }: Happening) =>
  Object.keys(attributes)
    .filter((key) => key.endsWith(".new") && !key.startsWith("updatestate"))
    .map((key) => key.slice(0, -".new".length))
    .sort();

export const difference = (field: string, before = "", after = "") =>
  `${field} ${withoutDigest(before || "none")} → ${withoutDigest(after || "none")}`;

export const differencesOf = (event: Happening) =>
  changedFields(event).map((field) =>
    difference(field, event.attributes[`${field}.old`], event.attributes[`${field}.new`]),
  );

/** What has happened to which object, with further lines below. */
export function EventText({ event, lines }: { event: Happening; lines: string[] }) {
  const { id, type, action, attributes } = event;
  const update = attributes["updatestate.new"];
  // A node reports its name after it has joined.
  const name = attributes.name || (type === "node" ? nameOfNode(id) : "");
  const progress =
    update &&
    changedFields(event).length === 0 &&
    `${update.startsWith("rollback") || update === "updating" ? "" : "update "}${update}`;
  const verb = progress ? progress.replace("_", " ") : (ACTIONS.get(action) ?? action);
  const path = type === "service" ? servicePath(name) : type === "node" ? nodePath(name) : undefined;
  return (
    <div class="event">
      {type !== "service" && `${type} `}
      <a class="name" href={action === "remove" ? undefined : path}>
        {name}
      </a>{" "}
      {verb}
      {lines.map((line, at) => (
        <code key={at} class="muted">
          {line}
        </code>
      ))}
    </div>
  );
}
