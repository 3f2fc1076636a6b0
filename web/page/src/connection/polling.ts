// Repeats calls for the data that the API does not stream.

import { useEffect, useState } from "preact/hooks";

const ITEM_TIMEOUT_MS = 5000;
const PARALLEL_ITEMS = 8;

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

/** Runs `work` with pauses until `abort`, except while the tab is hidden. After an error, the next round tries again. */
export async function repeat(
  pauseMs: number,
  work: () => Promise<unknown>,
  abort?: AbortSignal,
): Promise<void> {
  while (!abort?.aborted) {
    if (document.hidden) {
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    } else {
      await work().catch(() => undefined);
      await sleep(pauseMs);
    }
  }
}

/** Calls `load` for a few items at a time. Returns the results of those that succeed within the time limit. */
export async function loadEach<K, T>(
  items: K[],
  abort: AbortSignal,
  load: (item: K, abort: AbortSignal) => Promise<T>,
): Promise<Map<K, T>> {
  const [results, queue] = [new Map<K, T>(), [...items]];
  const work = async () => {
    for (let item = queue.pop(); item !== undefined; item = queue.pop()) {
      const result = await load(item, AbortSignal.any([abort, AbortSignal.timeout(ITEM_TIMEOUT_MS)])).catch(
        () => undefined,
      );
      if (result !== undefined) results.set(item, result);
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_ITEMS }, work));
  return results;
}

export interface Polled<T> {
  /** Stays after an error, and until a new `key` has its first result. */
  value?: T;
  error?: string;
}

/** Polls `load` while the component is shown, and starts again when `key` changes. */
export function usePolled<T>(
  key: string,
  pauseMs: number,
  load: (abort: AbortSignal) => Promise<T>,
): Polled<T> {
  const [polled, setPolled] = useState<Polled<T>>({});
  useEffect(() => {
    const controller = new AbortController();
    const work = async () => {
      const result = await load(controller.signal).then(
        (value) => ({ value }),
        (error: unknown) => ({ error: messageOf(error) }),
      );
      if (!controller.signal.aborted) setPolled(({ value }) => ({ value, ...result }));
    };
    void repeat(pauseMs, work, controller.signal);
    return () => controller.abort();
  }, [key]);
  return polled;
}
