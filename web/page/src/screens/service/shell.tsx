// A shell in a task of a service.

import { useEffect, useRef, useState } from "preact/hooks";
import { slotName } from "../../components/cells";
import { Command } from "../../components/command";
import { Choice } from "../../components/controls";
import { Empty } from "../../components/empty";
import { nodeApi, stream } from "../../connection/api";
import { lineOf } from "../../connection/commands";
import { messageOf } from "../../connection/polling";
import { INPUT_BYTES } from "../../connection/socket";
import { sentence } from "../../format";
import type { Task } from "../../gen/objects_pb";
import { parameter } from "../../router";
import { nameOfNode, type ServiceView } from "../../state/cluster";
import { isLive } from "../../state/store";

const PROGRAMS = ["sh", "bash"];

export function Shell({ view }: { view: ServiceView }) {
  const [attempt, setAttempt] = useState(0);
  const running = view.cells.filter((cell) => cell.look === "running").map((cell) => cell.task);
  const program = PROGRAMS.find((one) => one === parameter("program")) ?? "sh";
  const key = `${parameter("task")} ${program} ${attempt}`;
  // The shell stays with its task when that ends, so that keys never reach another one by surprise.
  const chosen = useRef<{ key: string; task?: Task }>({ key: "" });
  if (chosen.current.key !== key || !chosen.current.task)
    chosen.current = { key, task: running.find((task) => task.id === parameter("task")) ?? running[0] };
  const { task } = chosen.current;
  if (!task) return <Empty text="No task is running. The shell opens when one does." />;
  const tasks = running.some(({ id }) => id === task.id) ? running : [task, ...running];
  return (
    <>
      <div class="toolbar">
        <Choice
          label="Task"
          name="task"
          value={task.id}
          options={tasks.map((one) => [
            one.id,
            one.slot === 0n ? slotName(one) : `task ${one.slot} on ${nameOfNode(one.nodeId)}`,
          ])}
        />
        <Choice label="Program" name="program" value={program} options={PROGRAMS.map((one) => [one, one])} />
        <Command text={lineOf(["exec", "-it", task.id.slice(0, 12), program])} />
      </div>
      <Session key={key} task={task} program={program} onRestart={() => setAttempt(attempt + 1)} />
    </>
  );
}

function Session({ task, program, onRestart }: { task: Task; program: string; onRestart: () => void }) {
  const parent = useRef<HTMLDivElement>(null);
  const [end, setEnd] = useState("");
  useEffect(() => {
    const controller = new AbortController();
    if (parent.current)
      void attach(parent.current, task, program, controller.signal).catch(messageOf).then(setEnd);
    return () => controller.abort();
  }, []);
  return (
    <>
      <div class="panel shell">
        <div ref={parent} />
      </div>
      <p class="shell-state" role="status">
        <span class={end ? "" : "muted"}>
          {sentence(end) || "The shell ends when you leave this screen."}
        </span>
        {end && (
          <button disabled={!isLive.value} onClick={onRestart}>
            New shell
          </button>
        )}
      </p>
    </>
  );
}

/** Runs the program in a terminal, and returns how it has ended. */
async function attach(parent: HTMLElement, task: Task, program: string, abort: AbortSignal): Promise<string> {
  const terminal = await (await import("./terminal")).openTerminal(parent, abort);
  const size = () => ({ rows: terminal.rows, columns: terminal.cols });
  const start = { taskId: task.id, args: [program], env: ["TERM=xterm-256color"], tty: size() };
  let code = 0;
  await stream(
    nodeApi.exec,
    { message: { case: "start", value: start } },
    ({ message }) => {
      if (message.case === "exitCode") code = message.value;
      if (message.case !== "stdout" && message.case !== "stderr") return undefined;
      // Without waiting, a flood of output would queue up in front of the answer to Ctrl-C.
      return new Promise<void>((resolve) => terminal.write(message.value, resolve));
    },
    {
      node: task.nodeId,
      abort,
      onOpen: (input) => {
        terminal.onResize(() => input({ message: { case: "size", value: size() } }));
        terminal.onData((text) => {
          const bytes = new TextEncoder().encode(text);
          for (let at = 0; at < bytes.length; at += INPUT_BYTES)
            input({ message: { case: "stdin", value: bytes.subarray(at, at + INPUT_BYTES) } });
        });
        terminal.focus();
      },
    },
  ).finally(() => terminal.blur());
  return `The shell has exited with code ${code}.`;
}
