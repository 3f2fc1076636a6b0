// The editor of stack files. It is a file of its own in the bundle, and loaded on demand.

import { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { setDiagnostics, type Diagnostic } from "@codemirror/lint";
import { searchKeymap } from "@codemirror/search";
import { EditorState, Transaction } from "@codemirror/state";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import type { FileProblem } from "../../connection/commands";

export interface Editor {
  setText: (text: string) => void;
  mark: (problems: FileProblem[]) => void;
  goTo: (problem: FileProblem) => void;
  close: () => void;
}

const EXAMPLE = 'Paste a stack file, such as:\n\nservices:\n  web:\n    image: nginx\n    ports: ["8080:80"]';

const colors = HighlightStyle.define([
  { tag: tags.definition(tags.propertyName), color: "var(--accent)" },
  { tag: [tags.comment, tags.punctuation], color: "var(--muted)" },
]);

export function openEditor(parent: HTMLElement, doc: string, onChange?: (text: string) => void): Editor {
  let isUser = true;
  const view = new EditorView({
    parent,
    doc,
    extensions: [
      lineNumbers(),
      history(),
      yaml(),
      syntaxHighlighting(colors),
      placeholder(EXAMPLE),
      // Escape, then Tab, leaves the editor.
      keymap.of([...defaultKeymap, ...historyKeymap, ...searchKeymap, indentWithTab]),
      EditorState.readOnly.of(!onChange),
      EditorView.contentAttributes.of({ "aria-label": "Stack file" }),
      EditorView.updateListener.of(({ docChanged, state }) => {
        if (docChanged && isUser) onChange?.(state.doc.toString());
      }),
    ],
  });
  const place = ({ line: number, column }: FileProblem) => {
    const line = view.state.doc.line(Math.min(Math.max(1, number), view.state.doc.lines));
    return { from: Math.min(line.to, line.from + Math.max(0, column - 1)), to: line.to };
  };
  const diagnostic = (problem: FileProblem): Diagnostic => ({
    ...place(problem),
    severity: problem.isError ? "error" : "warning",
    message: problem.text,
  });
  return {
    setText: (text) => {
      const { doc, selection } = view.state;
      if (text === doc.toString()) return;
      isUser = false;
      view.dispatch({
        changes: { from: 0, to: doc.length, insert: text },
        selection: { anchor: Math.min(selection.main.anchor, text.length) },
        // Undo must not lead back to the empty editor.
        annotations: Transaction.addToHistory.of(doc.length > 0),
      });
      isUser = true;
    },
    mark: (problems) => view.dispatch(setDiagnostics(view.state, problems.map(diagnostic))),
    goTo: (problem) => {
      view.dispatch({ selection: { anchor: place(problem).from }, scrollIntoView: true });
      view.focus();
    },
    close: () => view.destroy(),
  };
}
