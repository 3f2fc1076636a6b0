// The terminal emulator. It is a file of its own in the bundle, and loads with the first shell.

import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";

/** Opens a terminal that fills its parent until `abort`. */
export async function openTerminal(parent: HTMLElement, abort: AbortSignal): Promise<Terminal> {
  const fontFamily = '"JetBrains Mono", monospace';
  // The terminal measures its font once.
  await document.fonts.load(`13px ${fontFamily}`);
  abort.throwIfAborted();
  const theme = () => {
    const { color, backgroundColor } = getComputedStyle(parent);
    return {
      foreground: color,
      cursor: color,
      background: backgroundColor,
      selectionBackground: "#86a6ff66",
    };
  };
  const terminal = new Terminal({
    fontFamily,
    fontSize: 13,
    scrollback: 5000,
    minimumContrastRatio: 4.5,
    theme: theme(),
    // The output of a task opens no links.
    linkHandler: { activate: () => undefined },
  });
  const recolor = () => (terminal.options.theme = theme());
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", recolor, { signal: abort });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(parent);
  fit.fit();
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(parent);
  abort.addEventListener("abort", () => {
    observer.disconnect();
    terminal.dispose();
  });
  return terminal;
}
