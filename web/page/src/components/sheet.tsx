// The preview of an action: what its dry runs say will happen, and after Apply the real tasks.

import { useEffect, useState } from "preact/hooks";
import {
  dryRun,
  lineOf,
  permitted,
  run,
  type Note,
  type Plan,
  type Step,
  type Words,
} from "../connection/commands";
import { messageOf, sleep } from "../connection/polling";
import { LostConnection } from "../connection/socket";
import { opened, type Action } from "../state/actions";
import { services, summary } from "../state/cluster";
import { undoRestore } from "../state/restore";
import { isLive, objects } from "../state/store";
import { FoldedCommands } from "./command";
import { Dialog } from "./dialog";
import { Input, Refusal } from "./field";
import { affectedBy, Changes, Notes, Picture, Steps } from "./plan";
import { Prose } from "./prose";

const TYPING_MS = 300;
const MOST_LINES = 200;
const MOST_SERVICES = 6;

interface Preview {
  plan?: Plan;
  error?: string;
}

interface Progress {
  state: "running" | "done" | "failed" | "unknown";
  steps: Step[];
  /** IDs of the tasks from before. */
  earlier: Set<string>;
  lines: Note[];
  undo?: Action;
  error?: string;
}

export function Sheet() {
  const action = opened.value;
  return action ? <Content key={action} action={action} /> : null;
}

/** Returns the dry run of each command; undefined until all have one. A new `revision` repeats them. */
function usePreviews(
  commands: Words[],
  revision: string,
  input: () => Uint8Array | undefined,
): Preview[] | undefined {
  const key = JSON.stringify([commands, revision]);
  const [last, setLast] = useState<{ key: string; previews: Preview[] }>();
  useEffect(() => {
    const controller = new AbortController();
    const load = async () => {
      if (last) await sleep(TYPING_MS);
      const previews: Preview[] = [];
      for (const words of commands) {
        const preview = dryRun(words, controller.signal, input()).then((plan) => ({ plan }));
        previews.push(await preview.catch((error: unknown) => ({ error: messageOf(error) })));
      }
      if (!controller.signal.aborted) setLast({ key, previews });
    };
    void load();
    return () => controller.abort();
  }, [key]);
  return last?.key === key ? last.previews : undefined;
}

function Content({ action }: { action: Action }) {
  const { title, description, fields = [], loss } = action;
  const [typed, setTyped] = useState(fields.map((field) => field.initial));
  const [confirmation, setConfirmation] = useState("");
  const [attempt, setAttempt] = useState(0);
  const [progress, setProgress] = useState<Progress>();
  const values = typed.map((value, at) => (fields[at]?.type === "content" ? value : value.trim()));
  const isUnchanged = fields.every(({ initial }, at) => initial === values[at]);
  const isMissing =
    fields.some(({ type, isOptional }, at) => type !== "checkbox" && !isOptional && !values[at]) ||
    (action.needsChange === true && isUnchanged);
  const commands = isMissing ? [] : action.commands(...values);
  const input = () => action.input?.(...values);
  const hasDryRun = commands.some((words) => permitted(words)?.hasDryRun);
  const subjects = commands
    .filter((words) => words[0] === "service")
    .map((words) => words.at(-1)?.replace(/=.*/, "") ?? "");
  // After a change by someone else, a rollback would undo that one instead.
  const stacks = commands.filter((words) => words[0] === "stack").map((words) => words.at(-1));
  const changedAt = services.value
    .filter((view) => subjects.includes(view.name) || stacks.includes(view.stack))
    .map((view) => view.service.specAt);
  const previews = usePreviews(
    progress || !hasDryRun ? [] : commands,
    [attempt, ...changedAt, ...values].join("\n"),
    input,
  );
  const steps = progress?.steps ?? previews?.flatMap((preview) => preview.plan?.steps ?? []) ?? [];
  const changes = progress ? [] : (previews?.flatMap((preview) => preview.plan?.changes ?? []) ?? []);
  const views = affectedBy(steps, subjects);
  const isEdit = commands.some(([, verb]) => verb !== "restart" && verb !== "run");
  const stack = isEdit && views.find((view) => subjects.includes(view.name))?.stack;
  const name = commands.find((words) => permitted(words)?.losesData)?.at(-1);
  // A later command may be refused only because it needs the ones before it.
  const isRefused = previews?.[0]?.error !== undefined;
  const isReady =
    isLive.value && !isMissing && previews && !isRefused && (name ?? confirmation) === confirmation;
  const close = () => (opened.value = undefined);
  const apply = async () => {
    let current: Progress = {
      state: "running",
      steps,
      earlier: new Set(objects.peek()?.tasks.keys()),
      lines: [],
    };
    const update = (change: Partial<Progress>) => setProgress((current = { ...current, ...change }));
    update({});
    try {
      for (const words of commands) {
        const replaced = await run(
          { words, confirmation, input: input() },
          (line) => update({ lines: [...current.lines, line] }),
          action.onApplied,
        );
        if (replaced) update({ undo: undoRestore(replaced) });
      }
      update({ state: "done" });
    } catch (error) {
      update(
        error instanceof LostConnection ? { state: "unknown" } : { state: "failed", error: messageOf(error) },
      );
    }
  };
  return (
    <Dialog kind="sheet" label={title} onClose={close} hasInput={!progress && !isUnchanged}>
      <form
        class={isLive.value ? "" : "outdated"}
        onSubmit={(event) => {
          event.preventDefault();
          if (isReady && !progress) void apply();
        }}
      >
        <div class="body">
          <h2 tabIndex={-1} autofocus={!fields[0] || ["list", "pairs"].includes(fields[0].type)}>
            {title}
          </h2>
          {description && (
            <p>
              <Prose text={description} />
            </p>
          )}
          {fields.map((field, at) => (
            <Input
              key={at}
              field={field}
              value={typed[at] ?? ""}
              isFirst={at === 0}
              isLocked={progress !== undefined}
              onChange={(value) => setTyped((all) => all.with(at, value))}
            />
          ))}
          {stack && (
            <p class="muted">
              The next deploy of stack {stack} may revert this, unless you change its file too.
            </p>
          )}
          {hasDryRun && (!progress || steps.length > 0) && <h3>{progress ? "Tasks" : "What will happen"}</h3>}
          <Changes changes={changes} />
          <Picture
            views={views}
            steps={progress && progress.state !== "running" ? [] : steps}
            earlier={progress?.earlier}
          />
          {progress ? (
            <>
              {views.slice(0, MOST_SERVICES).map((view) => (
                <p key={view.id}>
                  <span class="name">{view.name}</span> <span class="muted">{summary(view)}</span>
                </p>
              ))}
              {progress.error && <Refusal text={progress.error} />}
              <Notes notes={progress.lines.filter((line) => line.isWarning)} />
              <details open={!hasDryRun}>
                <summary>Output</summary>
                <code class="output">
                  {progress.lines
                    .slice(-MOST_LINES)
                    .map((line) => line.text)
                    .join("\n")}
                </code>
              </details>
            </>
          ) : (
            hasDryRun && <Previews commands={commands} previews={previews} />
          )}
          <FoldedCommands lines={commands.map(lineOf)} />
        </div>
        {name !== undefined && !progress && !isRefused && (
          <label class="loss">
            <span>
              {loss} Type <strong>{name}</strong> to confirm.
            </span>
            <input
              autocapitalize="off"
              spellcheck={false}
              value={confirmation}
              onInput={(event) => setConfirmation(event.currentTarget.value.trim())}
            />
          </label>
        )}
        <div class="buttons">
          <span role="status" class={progress?.state === "failed" ? "name failure" : "muted"}>
            {statusOf(progress)}
          </span>
          <button type="button" onClick={close}>
            {progress ? "Close" : "Cancel"}
          </button>
          {progress?.undo && (
            <button type="button" onClick={() => (opened.value = progress.undo)}>
              Undo
            </button>
          )}
          {isRefused && !progress && (
            <button type="button" onClick={() => setAttempt(attempt + 1)}>
              Try again
            </button>
          )}
          {!progress && (
            <button class={name === undefined ? "primary" : "primary danger"} disabled={!isReady}>
              Apply
            </button>
          )}
        </div>
      </form>
    </Dialog>
  );
}

function statusOf(progress: Progress | undefined): string {
  if (!isLive.value) return progress ? "Not live. The change may continue." : "Not live: actions are off.";
  if (!progress) return "Nothing has changed yet.";
  const texts = {
    running: "Running. It continues if you close this.",
    done: "Applied.",
    failed: "Failed.",
    unknown: "The connection was lost. The change may continue: watch its tasks.",
  };
  return texts[progress.state];
}

function Previews({ commands, previews }: { commands: Words[]; previews?: Preview[] }) {
  if (!previews)
    return (
      <p class="note" aria-busy="true">
        Planning…
      </p>
    );
  return (
    <>
      {previews.map(({ plan, error = "" }, at) => (
        <div key={at}>
          {previews.length > 1 && (
            <p class="muted" title={commands[at]?.join(" ")}>
              Step {at + 1}
              {at > 0 && ", if it ran alone"}
            </p>
          )}
          {plan ? <Steps plan={plan} /> : <Refusal text={error} />}
        </div>
      ))}
    </>
  );
}
