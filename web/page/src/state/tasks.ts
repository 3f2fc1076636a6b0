// How tasks are drawn. Whether anything is wrong is for the managers to say: see problems.ts.

import { computed } from "@preact/signals";
import { session, type TaskState } from "../connection/socket";
import { groupBy } from "../format";
import { NodeStatus_State, type Node, type Task } from "../gen/objects_pb";
import { Availability } from "../gen/specs_pb";
import type { ServiceView } from "./cluster";

export type Look = "running" | "starting" | "waiting" | "failed" | "unknown" | "complete" | "stopped";

export interface Cell {
  task: Task;
  look: Look;
  /** It is stopping, or has the version that a running update replaces. */
  isOld: boolean;
}

const states = computed(() => new Map(session.value?.taskStates.map((state) => [state.number, state])));

function state(number = 0): TaskState {
  return states.value.get(number) ?? { number, name: "unknown", isTerminal: false, consumesResources: false };
}

export const stateOf = (task: Task) => state(task.status?.state);
export const isWanted = (task: Task) => !state(task.desiredState).isTerminal;
export const hasFailed = (task: Task) => ["failed", "rejected"].includes(stateOf(task).name);
/** Returns the failed tasks of a service, the newest first. */
export const failuresOf = ({ tasks }: ServiceView) =>
  tasks
    .filter(hasFailed)
    .sort((a, b) => Number((b.status?.appliedAtMs ?? 0n) - (a.status?.appliedAtMs ?? 0n)));
/** Tasks with the same key replace each other. */
export const slotOf = (task: Task) => (task.slot === 0n ? task.nodeId : String(task.slot));

export function lookOf(task: Task, node: Node | undefined): Look {
  const { name, isTerminal, consumesResources } = stateOf(task);
  if (isTerminal) return hasFailed(task) ? "failed" : name === "complete" ? "complete" : "stopped";
  if (!consumesResources) return "waiting";
  if (node?.status?.state !== NodeStatus_State.READY) return "unknown";
  if (name === "running") return "running";
  return task.status?.err ? "waiting" : "starting";
}

/** Returns a cell for each task that has not ended, and for each slot whose last task has failed or has done its work. */
export function cellsOf(view: Omit<ServiceView, "cells">, nodes: Map<string, Node>): Cell[] {
  const { service, isJob, isUpdating } = view;
  const lastRun = service.runs?.all.at(-1);
  const isOfLastRun = (task: Task) =>
    lastRun ? task.runMs === lastRun.dueMs : task.specVersion === service.specVersion;
  return [...groupBy(view.tasks, slotOf).values()].flatMap((slot) =>
    slot.flatMap((task, at): Cell[] => {
      const node = nodes.get(task.nodeId);
      let look = lookOf(task, node);
      const hasSuccessor = at < slot.length - 1;
      if (stateOf(task).isTerminal) {
        const isAbandoned = task.slot === 0n && node?.spec?.availability !== Availability.ACTIVE;
        const isResult = look === "failed" || look === "complete";
        // After the rollback of a `start-first` update, the older task continues.
        const isCovered = slot.some((other) => isWanted(other) && !stateOf(other).isTerminal);
        const isShown =
          isResult &&
          !hasSuccessor &&
          !isCovered &&
          !isAbandoned &&
          state(task.desiredState).name !== "remove";
        return isShown && (!isJob || isOfLastRun(task)) ? [{ task, look, isOld: false }] : [];
      }
      // A node that is down never confirms the end of a task.
      if (!isWanted(task) && look !== "running") return [];
      // Between the attempts of a slot, the failure matters more than the restart delay.
      const before = slot[at - 1];
      if (look === "starting" && before && hasFailed(before) && before.specVersion === task.specVersion)
        look = "failed";
      return [
        { task, look, isOld: !isWanted(task) || (isUpdating && task.specVersion !== service.specVersion) },
      ];
    }),
  );
}
