// The runs of a job with a schedule.

import { readSchedules } from "../../connection/commands";
import { usePolled } from "../../connection/polling";
import { duration, now, time, withLocalTimes } from "../../format";
import { JobRun_State, type JobRun } from "../../gen/objects_pb";
import type { ServiceView } from "../../state/cluster";

const MOST_RUNS = 10;
const FAILURES = [JobRun_State.FAILED, JobRun_State.TIMED_OUT];

export function Runs({ view: { name, service } }: { view: ServiceView }) {
  const { value } = usePolled(
    `${service.specAt} ${service.runs?.decidedUntilMs ?? 0}`,
    60_000,
    readSchedules,
  );
  const schedule = value?.find((row) => row.Name === name);
  const runs = service.runs?.all.slice(-MOST_RUNS).reverse() ?? [];
  return (
    <section aria-label="Runs">
      <h2>Runs</h2>
      <p class="facts">
        <span>
          <span class="muted">schedule</span> <code>{schedule?.Schedule ?? "…"}</code>
        </span>
        <span>
          <span class="muted">next run</span> {withLocalTimes(schedule?.NextRun ?? "…")}
        </span>
      </p>
      {runs.length === 0 ? (
        <p class="muted">It has not run yet.</p>
      ) : (
        <ol class="panel failures">
          {runs.map((run) => (
            <Row key={run.dueMs} run={run} />
          ))}
        </ol>
      )}
    </section>
  );
}

function Row({ run: { startedAtMs, endedAtMs, isRequested, result, message } }: { run: JobRun }) {
  return (
    <li>
      <time class="muted">{time(startedAtMs, true)}</time>
      <span class="muted">
        {duration(Number(endedAtMs || now.value) - Number(startedAtMs))}
        {isRequested && ", on request"}
      </span>
      <span class={FAILURES.includes(result) ? "name failure" : ""}>
        {JobRun_State[result].toLowerCase().replace("_", " ")}
        {message && `: ${message}`}
      </span>
    </li>
  );
}
