// Values as text, and small helpers for lists.

import { signal } from "@preact/signals";

/** The time, for texts and axes that follow it. */
export const now = signal(Date.now());
setInterval(() => (now.value = Date.now()), 2000);

export const compare = new Intl.Collator("en", { numeric: true }).compare;

export function groupBy<T, K>(items: Iterable<T>, key: (item: T) => K): Map<K, T[]> {
  const groups = new Map<K, T[]>();
  for (const item of items) {
    const group = groups.get(key(item));
    if (group) group.push(item);
    else groups.set(key(item), [item]);
  }
  return groups;
}

export const counted = (count: number, noun: string) => `${count} ${noun}${count === 1 ? "" : "s"}`;

export const sentence = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

const rounded = (value: number) => String(Number(value.toFixed(value < 10 ? 1 : 0)));

export function bytes(count: number | bigint): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, Number(count))) / 10));
  return `${rounded(Number(count) / 1024 ** power)} ${units[power] ?? ""}`;
}

/** Formats cores as `docker stats` does: one is 100 %. */
export const percent = (cores: number) => `${rounded(cores * 100)} %`;

export const cores = (nanoCpus: number | bigint) => String(Number((Number(nanoCpus) / 1e9).toFixed(2)));

export function duration(ms: number): string {
  const minutes = Math.floor(ms / 60_000);
  if (minutes < 1) return `${Math.max(0, Math.floor(ms / 1000))} s`;
  if (minutes < 120) return `${minutes} min`;
  return minutes < 48 * 60 ? `${Math.floor(minutes / 60)} h` : `${Math.floor(minutes / 1440)} days`;
}

const days = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

/** Formats a local time, with its day unless that is today. */
export function time(ms: number | bigint, withSeconds = false): string {
  const date = new Date(Number(ms));
  const clock = date.toTimeString().slice(0, withSeconds ? 8 : 5);
  return date.toDateString() === new Date().toDateString() ? clock : `${days.format(date)} ${clock}`;
}

/** Converts the times in a text of the managers, so that all times on the page are local. */
export const withLocalTimes = (text: string) =>
  text.replace(
    /(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d)(?::[\d.]+)?(?: UTC|Z)/g,
    (whole, day: string, clock: string) => {
      const at = Date.parse(`${day}T${clock}Z`);
      return Number.isNaN(at) ? whole : time(at);
    },
  );

/** Removes the digest, which follows the tag of most images. */
export const withoutDigest = (image: string) => image.replace(/@sha256:\w+$/, "");
