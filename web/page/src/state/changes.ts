// The last changes of the cluster.

import { signal } from "@preact/signals";
import { control, stream } from "../connection/api";
import { sleep } from "../connection/polling";
import type { ClusterEvent, EventPosition, EventsResponse } from "../gen/control_pb";

const MOST_CHANGES = 14;
const DAY_MS = 86_400_000;

/** The newest first. */
export const changes = signal<ClusterEvent[]>([]);

/** Jobs run and networks change all the time, and the start of an update follows the change of its service. */
function isNotable({ type, action, attributes }: ClusterEvent): boolean {
  const isStart = attributes["updatestate.new"] === "updating" && !attributes["image.new"];
  const isRegistration = attributes["state.old"] === "unknown" && attributes["state.new"] === "ready";
  return (
    type !== "task" &&
    action !== "run" &&
    !(type === "network" && action === "update") &&
    !isStart &&
    !isRegistration
  );
}

export async function followChanges(): Promise<never> {
  let after: EventPosition | undefined;
  const receive = ({ message }: EventsResponse) => {
    if (message.case !== "event") return;
    after = message.value.position;
    if (isNotable(message.value)) changes.value = [message.value, ...changes.peek()].slice(0, MOST_CHANGES);
  };
  for (;;) {
    const request = { sinceMs: BigInt(Date.now() - DAY_MS), after, follow: true };
    // The banner reports a lost connection.
    await stream(control.events, request, receive).catch(() => undefined);
    await sleep(2000);
  }
}
