// The alerts that last.

import { computed, signal } from "@preact/signals";
import { control, isPermitted, unary } from "../connection/api";
import { repeat } from "../connection/polling";
import { session } from "../connection/socket";
import type { Alert, Alerts } from "../gen/objects_pb";
import { isShort, nodes, services } from "./cluster";
import { freshness } from "./store";
import { failuresOf } from "./tasks";

const POLL_MS = 5000;
const OF_MISSING_TASKS = ["tasks-missing", "waits-for-data", "unhealthy"];
const OF_A_VERSION = ["tasks-restart", "out-of-memory", "update-failed"];
/** The texts of these kinds repeat the reasons of `why`. */
export const EXPLAINED = ["node-down", ...OF_MISSING_TASKS, ...OF_A_VERSION];

const polled = signal<Alerts>();

/** False until the first answer, if the user may list alerts. */
export const hasAlerts = computed(() => polled.value !== undefined || !isPermitted(control.listAlerts));

export const alerts = computed(() => {
  const kinds = new Map(session.value?.alertKinds.map(({ number, name }) => [number, name]));
  const silences = new Map(Object.entries(polled.value?.silences ?? {}));
  const isSilenced = (name: string) => Number(silences.get(name) ?? 0) > Date.now();
  return (polled.value?.all ?? [])
    .map((alert) => ({ ...alert, kindName: kinds.get(alert.kind) ?? "alert" }))
    .filter((alert) => alert.endedMs === 0n && !isSilenced(alert.name) && !isSilenced(alert.kindName))
    .filter((alert) => !isResolving(alert, alert.kindName));
});

/** An alert outlasts its condition, so that receivers get no flood. On a live page it would contradict the cells beside it. */
function isResolving({ subject, sinceMs }: Alert, kind: string): boolean {
  const node = nodes.value.find((view) => view.id === subject);
  const service = services.value.find((view) => view.id === subject);
  if (kind === "node-down") return node?.isReady ?? true;
  if (kind === "network-problem") return node?.entry?.networkProblems.length === 0;
  if (OF_MISSING_TASKS.includes(kind)) return !service || !isShort(service);
  if (!OF_A_VERSION.includes(kind)) return false;
  if (!service || isShort(service)) return !service;
  const { updateStatus, specVersion } = service.service;
  if (kind === "update-failed") return (updateStatus?.startedAtMs ?? 0n) > sinceMs;
  return !failuresOf(service).some((task) => task.specVersion === specVersion);
}

export async function followAlerts(): Promise<void> {
  await new Promise((resolve) =>
    freshness.subscribe(({ state }) => {
      if (state === "live") resolve(state);
    }),
  );
  if (!isPermitted(control.listAlerts)) return;
  await repeat(POLL_MS, async () => {
    if (freshness.peek().state === "live") polled.value = (await unary(control.listAlerts, {})).alerts;
  });
}
