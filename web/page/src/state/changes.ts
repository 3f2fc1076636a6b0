// The events of the cluster, and its last changes.

import { signal } from "@preact/signals";
import { control, stream } from "../connection/api";
import { sleep } from "../connection/polling";
import type { ClusterEvent, EventPosition, EventsResponse } from "../gen/control_pb";

const MOST_CHANGES = 14;
const DAY_MS = 86_400_000;

/** The newest first. */
export const changes = signal<ClusterEvent[]>([]);

/** The addresses of a network change with each task. */
export const isNoise = ({ type, action }: ClusterEvent) => type === "network" && action === "update";

/** Jobs run all the time, and the start of an update follows the change of its service. */
function isNotable(event: ClusterEvent): boolean {
  const { action, attributes } = event;
  const isStart = attributes["updatestate.new"] === "updating" && !attributes["image.new"];
  const isRegistration = attributes["state.old"] === "unknown" && attributes["state.new"] === "ready";
  return action !== "run" && !isNoise(event) && !isStart && !isRegistration;
}

export const keyOf = ({ position }: ClusterEvent) => `${position?.index ?? 0} ${position?.number ?? 0}`;

interface Selection {
  sinceMs: number;
  withoutTasks: boolean;
  most: number;
  isWanted: (event: ClusterEvent) => boolean;
}

/** Follows events until `abort`. `show` gets the newest first, at most once for each frame. */
export async function followEvents(
  { sinceMs, withoutTasks, most, isWanted }: Selection,
  show: (events: ClusterEvent[]) => void,
  abort?: AbortSignal,
): Promise<void> {
  let after: EventPosition | undefined;
  const events: ClusterEvent[] = [];
  let isPending = false;
  const draw = () => {
    isPending = false;
    if (!abort?.aborted) show(events.toReversed());
  };
  const receive = ({ message }: EventsResponse) => {
    if (message.case !== "event") return;
    after = message.value.position;
    if (!isWanted(message.value)) return;
    if (events.push(message.value) > most) events.shift();
    if (!isPending) requestAnimationFrame(draw);
    isPending = true;
  };
  while (!abort?.aborted) {
    const request = { sinceMs: BigInt(sinceMs), after, follow: true, withoutTasks };
    // The banner reports a lost connection.
    await stream(control.events, request, receive, { abort }).catch(() => undefined);
    await sleep(2000);
  }
}

export function followChanges(): Promise<void> {
  const selection = {
    sinceMs: Date.now() - DAY_MS,
    withoutTasks: true,
    most: MOST_CHANGES,
    isWanted: isNotable,
  };
  return followEvents(selection, (events) => (changes.value = events));
}
