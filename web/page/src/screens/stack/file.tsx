// A stack file in the editor: the export of a stack, or the text of a new one.

import { useEffect, useRef, useState } from "preact/hooks";
import { ActionButtons } from "../../components/action-buttons";
import { Refusal } from "../../components/field";
import { Notes } from "../../components/plan";
import { Prose } from "../../components/prose";
import { checkStack, readExport, withLine, type FileProblem, type Needs } from "../../connection/commands";
import { messageOf, sleep, usePolled } from "../../connection/polling";
import { download } from "../../download";
import { sentence } from "../../format";
import { navigate, parameter } from "../../router";
import { stackPath, type ServiceView } from "../../state/cluster";
import {
  deploy,
  drafts,
  mayDeploy,
  NO_ADDITIONS,
  NO_VERSION,
  setDraft,
  uploadOf,
  type Additions,
  type Draft,
} from "../../state/stacks";
import { isLive } from "../../state/store";
import type { Editor } from "./editor";
import { Files } from "./files";
import { Variables } from "./variables";

const TYPING_MS = 400;
const POLL_MS = 15_000;
const MOST_PROBLEMS = 20;

const warningsOf = (texts: string[] = []) => texts.map((text) => ({ text, isWarning: true }));

/** Follows the stack until the first edit. */
export function StackFile({ stack, views }: { stack: string; views: ServiceView[] }) {
  const [applied, setApplied] = useState(0);
  const key = [isLive.value, applied, ...views.map(({ id, service }) => `${id} ${service.specAt}`)].join();
  const { value: now, error } = usePolled(key, POLL_MS, (abort) => readExport(stack, abort));
  const edited = drafts.value.get(stack);
  const draft =
    edited ?? (now && { text: now.File, additions: NO_ADDITIONS, base: now.File, version: now.Version });
  if (!draft) return error ? <Refusal text={error} /> : <div class="placeholder" aria-busy="true" />;
  const onApplied = () => {
    setDraft(stack);
    setApplied((count) => count + 1);
  };
  return (
    <>
      <div class="toolbar">
        <ActionButtons actions={[deploy(stack, draft, onApplied)]} />
        {edited && <button onClick={() => setDraft(stack)}>Discard edits</button>}
        <button onClick={() => download(`${stack}.yaml`, [draft.text])}>Download</button>
      </div>
      {edited && now && now.Version !== edited.version && (
        <Refusal text="The stack has changed since you began to edit, so this text cannot be deployed. Copy what you need, and discard your edits to see the current file." />
      )}
      <Notes notes={warningsOf(now?.Warnings)} />
      <Text stack={stack} draft={draft} />
    </>
  );
}

/** The parameter `from` names a service outside of stacks, whose export is the first text. */
export function NewStack() {
  const [name, setName] = useState("");
  const from = parameter("from");
  const { value: start, error } = usePolled(from, 3_600_000, async (abort) =>
    from ? readExport(from, abort) : undefined,
  );
  const first = { text: start?.File ?? "", additions: NO_ADDITIONS, base: "", version: NO_VERSION };
  const draft = drafts.value.get("") ?? { ...first, text: "" };
  // As a draft, the export stays while the user removes the old service.
  useEffect(() => {
    if (!drafts.peek().has("")) setDraft("", first);
  }, [first.text]);
  const onApplied = () => {
    setDraft("");
    navigate(stackPath(name));
  };
  return (
    <>
      <h1>New stack</h1>
      <div class="toolbar">
        <input
          aria-label="Name of the stack"
          placeholder="Name of the stack"
          autocapitalize="off"
          spellcheck={false}
          value={name}
          onInput={(event) => setName(event.currentTarget.value.trim())}
        />
        <ActionButtons actions={[deploy(name, draft, onApplied)]} isDisabled={!name || !draft.text.trim()} />
        {(draft.text !== first.text || draft.additions !== NO_ADDITIONS) && (
          <button onClick={() => setDraft("", first)}>Discard edits</button>
        )}
        {draft.text && (
          <button onClick={() => download(`${name || "compose"}.yaml`, [draft.text])}>Download</button>
        )}
      </div>
      {error && <Refusal text={error} />}
      <Notes notes={warningsOf(start?.Warnings)} />
      <Text stack="" draft={draft} />
    </>
  );
}

interface Check {
  problems: FileProblem[];
  needs: Needs;
}

const UNCHECKED: Check = { problems: [], needs: { variables: [], paths: [] } };

/** Checks a draft after a pause in typing. */
function useCheck(draft: Draft): Check {
  const [check, setCheck] = useState(UNCHECKED);
  useEffect(() => {
    const controller = new AbortController();
    const load = async () => {
      await sleep(TYPING_MS);
      const { problems, needs } = await checkStack(uploadOf(draft), controller.signal).catch(
        (error: unknown) => ({
          problems: [
            {
              file: "-",
              line: 0,
              column: 0,
              text: `the file cannot be checked: ${messageOf(error)}`,
              isError: false,
            },
          ],
          needs: undefined,
        }),
      );
      if (!controller.signal.aborted) setCheck((last) => ({ problems, needs: needs ?? last.needs }));
    };
    if (draft.text.trim() && mayDeploy()) void load();
    else setCheck(UNCHECKED);
    return () => controller.abort();
  }, [draft.text, draft.additions]);
  return check;
}

const isInText = ({ file, line }: FileProblem) => file === "-" && line > 0;

function Text({ stack, draft }: { stack: string; draft: Draft }) {
  const parent = useRef<HTMLDivElement>(null);
  const [editor, setEditor] = useState<Editor>();
  const [error, setError] = useState("");
  const { problems, needs } = useCheck(draft);
  const latest = useRef(draft);
  latest.current = draft;
  // Typing and the reading of files may be ahead of the last render.
  const present = () => drafts.peek().get(stack) ?? latest.current;
  const change = (edit: (additions: Additions) => Additions) =>
    setDraft(stack, { ...present(), additions: edit(present().additions) });
  useEffect(() => {
    const onChange = (text: string) => setDraft(stack, { ...present(), text });
    let opened: Editor | undefined;
    import("./editor").then(
      ({ openEditor }) => {
        if (parent.current)
          setEditor(
            (opened = openEditor(parent.current, latest.current.text, mayDeploy() ? onChange : undefined)),
          );
      },
      (error: unknown) => setError(`the editor cannot be loaded: ${messageOf(error)}`),
    );
    return () => opened?.close();
  }, []);
  useEffect(() => editor?.setText(present().text), [editor, draft.text]);
  useEffect(() => editor?.mark(problems.filter(isInText)), [editor, problems]);
  return (
    <>
      {error && <Refusal text={error} />}
      <div class="workbench">
        <div class="text">
          <div class="panel editor" ref={parent} />
          <ul class="file-problems" aria-label="Problems of the file" aria-live="polite">
            {problems.slice(0, MOST_PROBLEMS).map((problem, at) => (
              <li key={at} class={problem.isError ? "refusal" : "note warning"}>
                {isInText(problem) && (
                  <button onClick={() => editor?.goTo(problem)}>Line {problem.line}</button>
                )}{" "}
                <Prose text={problem.file === "-" ? sentence(problem.text) : withLine(problem)} />
              </li>
            ))}
          </ul>
        </div>
        {mayDeploy() && (
          <aside>
            <Files needs={needs} additions={draft.additions} onChange={change} />
            <Variables needs={needs} additions={draft.additions} onChange={change} />
          </aside>
        )}
      </div>
    </>
  );
}
