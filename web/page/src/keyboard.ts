// Shortcuts. Screens take part with attributes: `data-item` on what j and k visit, `data-logs` with the path that l opens.
// s opens the shell beside those logs.

import { isPaletteOpen } from "./components/palette";
import { navigate, SCREENS } from "./router";

export function handleKeys(): void {
  addEventListener("keydown", (event) => {
    const focused = document.activeElement;
    // A terminal, the editor and a dialog have their own keys.
    if (
      focused instanceof HTMLTextAreaElement ||
      focused?.closest(".editor") ||
      document.querySelector("dialog[open]")
    )
      return;
    if ((event.ctrlKey || event.metaKey) && event.key === "k") {
      event.preventDefault();
      isPaletteOpen.value = true;
    }
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const isTyping = focused instanceof HTMLInputElement || focused instanceof HTMLSelectElement;
    if (!isTyping) {
      if (act(event.key, focused)) event.preventDefault();
    } else if (event.key === "Escape") {
      focused.blur();
    } else if (focused instanceof HTMLInputElement && ["Enter", "ArrowDown"].includes(event.key)) {
      event.preventDefault();
      move(1, null);
    }
  });
}

/** Returns false for a key that is not a shortcut. */
function act(key: string, focused: Element | null): boolean {
  const logs =
    focused?.closest<HTMLElement>("[data-logs]") ?? document.querySelector<HTMLElement>("header[data-logs]");
  const path =
    key === "l"
      ? logs?.dataset.logs
      : key === "s"
        ? logs?.dataset.logs?.replace(/logs$/, "shell")
        : SCREENS[Number(key) - 1]?.path;
  const search = document.querySelector<HTMLInputElement>("input[type=search]");
  if (path) navigate(path);
  else if (key === "j" || key === "k") move(key === "j" ? 1 : -1, focused);
  else if (key === "/" && search) search.focus();
  else return false;
  return true;
}

function move(step: number, from: Element | null): void {
  const items = [...document.querySelectorAll<HTMLElement>("[data-item]")];
  const at = items.findIndex((item) => item === from);
  items[at < 0 ? 0 : at + step]?.focus();
}
