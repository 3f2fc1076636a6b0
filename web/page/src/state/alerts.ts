// The alerts that are true now, other than those that the verdict of a service shows.

import { computed, signal } from "@preact/signals";
import { control, isPermitted, unary } from "../connection/api";
import { repeat } from "../connection/polling";
import { session } from "../connection/socket";
import type { Alerts } from "../gen/objects_pb";
import { freshness } from "./store";

const POLL_MS = 3000;

const polled = signal<Alerts>();

/** False until the first answer, if the user may list alerts. */
export const hasAlerts = computed(() => polled.value !== undefined || !isPermitted(control.listAlerts));

export const alerts = computed(() => {
  const kinds = new Map(session.value?.alertKinds.map(({ number, name }) => [number, name]));
  const silences = new Map(Object.entries(polled.value?.silences ?? {}));
  const isSilenced = (name: string) => Number(silences.get(name) ?? 0) > Date.now();
  // Without a leader they cannot be read, and the last ones may contradict the present state.
  return (freshness.value.state === "live" ? (polled.value?.all ?? []) : [])
    .map((alert) => ({ ...alert, kindName: kinds.get(alert.kind) ?? "alert" }))
    .filter((alert) => alert.endedMs === 0n && !isSilenced(alert.name) && !isSilenced(alert.kindName));
});

export async function followAlerts(): Promise<void> {
  await new Promise((resolve) =>
    freshness.subscribe(({ state }) => {
      if (state === "live") resolve(state);
    }),
  );
  if (!isPermitted(control.listAlerts)) return;
  await repeat(POLL_MS, async () => {
    if (freshness.peek().state === "live")
      polled.value = (await unary(control.listAlerts, { withoutVerdicts: true })).alerts;
  });
}
