import { Fragment } from "preact";
import { servicePath } from "../state/cluster";

export function ServiceLinks({ names, most = 4 }: { names: string[]; most?: number }) {
  if (names.length === 0) return <span class="muted">unused</span>;
  return (
    <>
      {names.slice(0, most).map((name, at) => (
        <Fragment key={name}>
          {at > 0 && ", "}
          <a href={servicePath(name)}>{name}</a>
        </Fragment>
      ))}
      {names.length > most && <span class="muted"> and {names.length - most} more</span>}
    </>
  );
}
