// The URL is the state of the page: its path selects the screen, and its query has the filters.

import { signal } from "@preact/signals";

export const SCREENS = [
  { path: "/", label: "Now" },
  { path: "/stacks", label: "Stacks" },
  { path: "/services", label: "Services" },
  { path: "/nodes", label: "Nodes" },
  { path: "/data", label: "Resources" },
  { path: "/activity", label: "Activity" },
];

export const url = signal(new URL(location.href));

export function navigate(to: string): void {
  const isOtherScreen = new URL(to, location.href).pathname !== location.pathname;
  history.pushState(null, "", to);
  url.value = new URL(location.href);
  if (isOtherScreen) scrollTo(0, 0);
}

export const parameter = (name: string) => url.value.searchParams.get(name) ?? "";

/** Changes the query without a new entry in the history. An empty value removes its parameter. */
export function setParameters(values: Record<string, string>): void {
  const next = new URL(location.href);
  for (const [name, value] of Object.entries(values)) {
    if (value) next.searchParams.set(name, value);
    else next.searchParams.delete(name);
  }
  history.replaceState(null, "", next);
  url.value = next;
}

export function handleLinks(): void {
  addEventListener("popstate", () => (url.value = new URL(location.href)));
  addEventListener("click", (event) => {
    const link = event.target instanceof Element ? event.target.closest("a") : null;
    const hasModifier = event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
    if (link?.origin !== location.origin || link.target || hasModifier) return;
    event.preventDefault();
    navigate(link.href);
  });
}
