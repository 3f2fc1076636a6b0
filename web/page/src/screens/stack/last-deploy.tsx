// The result of the last deploy of a stack.

import { control, unary } from "../../connection/api";
import { usePolled } from "../../connection/polling";
import { time, withLocalTimes } from "../../format";
import { Deploy_State } from "../../gen/objects_pb";

const POLL_MS = 2000;

const RESULTS: Record<Deploy_State, string> = {
  [Deploy_State.RUNNING]: "is running",
  [Deploy_State.SUCCEEDED]: "has succeeded",
  [Deploy_State.FAILED]: "has failed",
  [Deploy_State.SUPERSEDED]: "was superseded",
  [Deploy_State.UNDONE]: "was rolled back",
};

/** Shows nothing for a stack without a recorded deploy. */
export function LastDeploy({ stack }: { stack: string }) {
  const { value } = usePolled(
    stack,
    POLL_MS,
    async (abort) => (await unary(control.listStacks, { name: stack }, { abort })).stacks,
  );
  const deploy = value?.find((one) => one.name === stack)?.deploys.at(-1);
  if (!deploy) return null;
  const hasFailed = deploy.state === Deploy_State.FAILED;
  return (
    <p role="group" aria-label="Last deploy">
      <strong class={hasFailed ? "name failure" : ""}>
        Deploy {String(deploy.number)} {RESULTS[deploy.state]}
      </strong>
      {hasFailed && `: ${withLocalTimes(deploy.cause)}`}{" "}
      <span class="muted">
        · {[time(deploy.startedAtMs), deploy.author?.user].filter(Boolean).join(" · ")}
      </span>
    </p>
  );
}
