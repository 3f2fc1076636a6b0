// The versions of a service, with their authors and differences.

import { ActionButtons } from "../../components/action-buttons";
import { Differences } from "../../components/differences";
import { Empty } from "../../components/empty";
import type { Version } from "../../connection/api";
import type { Polled } from "../../connection/polling";
import { time, withoutDigest } from "../../format";
import { rollbackTo } from "../../state/actions";

export function Versions({
  name,
  versions: { value, error },
}: {
  name: string;
  versions: Polled<Version[]>;
}) {
  if (!value)
    return error ? (
      <Empty text={`The versions cannot be read: ${error}`} />
    ) : (
      <div class="placeholder" aria-busy="true" />
    );
  return (
    <ol class="panel versions">
      {value.toReversed().map((version, at) => (
        <li key={version.number}>
          <div>
            <strong>Version {version.number}</strong> {at === 0 && <span class="muted">current</span>}
            <p class="muted">
              {[
                version.at > 0 && time(version.at),
                [version.user, version.machine].filter(Boolean).join(" on "),
              ]
                .filter(Boolean)
                .join(" · ")}
            </p>
          </div>
          <div>
            {at === value.length - 1 && (
              <code class="difference">
                <span class="muted">image</span> {withoutDigest(version.image)}
              </code>
            )}
            <Differences fields={version.changes} />
            {version.missing.length > 0 ? (
              <p class="muted">Needs removed objects: {version.missing.join(", ")}</p>
            ) : (
              at > 0 && <ActionButtons actions={[rollbackTo(name, version.number)]} />
            )}
          </div>
        </li>
      ))}
    </ol>
  );
}
