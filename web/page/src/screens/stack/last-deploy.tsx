// The result of the last deploy of a stack.

import { Prose } from "../../components/prose";
import { control, unary } from "../../connection/api";
import { usePolled } from "../../connection/polling";
import { time } from "../../format";
import { Deploy_State, type Deploy } from "../../gen/objects_pb";

const POLL_MS = 2000;

const RESULTS: Record<Deploy_State, string> = {
  [Deploy_State.RUNNING]: "is running",
  [Deploy_State.SUCCEEDED]: "has succeeded",
  [Deploy_State.FAILED]: "has failed",
  [Deploy_State.SUPERSEDED]: "was superseded",
  [Deploy_State.UNDONE]: "was rolled back",
};

/** Returns the last deploy of the stack with this name, or without a name, of each stack. */
export function useLastDeploys(name: string): Map<string, Deploy | undefined> {
  const { value = [] } = usePolled(
    name,
    POLL_MS,
    async (abort) => (await unary(control.listStacks, { name }, { abort })).stacks,
  );
  return new Map(value.map((stack) => [stack.name, stack.deploys.at(-1)]));
}

export function DeployResult({ deploy, withCause }: { deploy: Deploy; withCause?: boolean }) {
  const hasFailed = deploy.state === Deploy_State.FAILED;
  return (
    <>
      <span class={hasFailed ? "name failure" : ""}>
        Deploy {String(deploy.number)} {RESULTS[deploy.state]}
      </span>
      {hasFailed && withCause && <Prose text={`: ${deploy.cause}`} />}{" "}
      <span class="muted">
        · {[time(deploy.startedAtMs), deploy.author?.user].filter(Boolean).join(" · ")}
      </span>
    </>
  );
}

/** Shows nothing for a stack without a recorded deploy. */
export function LastDeploy({ stack }: { stack: string }) {
  const deploy = useLastDeploys(stack).get(stack);
  if (!deploy) return null;
  return (
    <p class="last-deploy" role="group" aria-label="Last deploy">
      <DeployResult deploy={deploy} withCause />
    </p>
  );
}
