import type { ComponentChildren } from "preact";

/** Stands in for a list without entries, with a link to the next step. */
export function Empty({ text, children }: { text: string; children?: ComponentChildren }) {
  return (
    <div class="panel empty">
      <p>{text}</p>
      {children}
    </div>
  );
}

export function LinkButton({ href, label, isMain }: { href: string; label: string; isMain?: boolean }) {
  return (
    <a class={isMain ? "button primary" : "button"} href={href}>
      {label}
    </a>
  );
}
