import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";

interface DialogProps {
  kind: string;
  label: string;
  onClose: () => void;
  /** It has typed text, which a stray click must not discard. */
  hasInput?: boolean;
  children: ComponentChildren;
}

/** A modal dialog, which Escape and a click beside it close. */
export function Dialog({ kind, label, onClose, hasInput, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    // Returns the focus to where it was.
    return () => element?.close();
  }, []);
  return (
    <dialog
      ref={dialog}
      class={kind}
      aria-label={label}
      onCancel={onClose}
      onPointerDown={(event) => {
        if (event.target === dialog.current && !hasInput) onClose();
      }}
    >
      {children}
    </dialog>
  );
}
