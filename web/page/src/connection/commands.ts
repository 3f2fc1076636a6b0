// Commands of swarmctl, which its server runs for the page. web/src/action.rs has the permitted ones.

import { call, INPUT_BYTES, session } from "./socket";

/** The words after `swarmctl`: a command, its flags, and its argument last. */
export type Words = string[];

/** A message of standard error, which ctl/base/src/output/message.rs writes. */
export interface Note {
  text: string;
  isWarning: boolean;
}

/** The data that a restore has replaced. */
export interface Replaced {
  volume: string;
  id: string;
  /** Empty for a snapshot. */
  node: string;
}

/** An error or a warning about a stack file. Line 0 stands for the whole file. */
export interface FileProblem {
  /** `-` for the stack file. */
  file: string;
  line: number;
  column: number;
  text: string;
  isError: boolean;
}

/** The variables and paths that a stack file names. */
export interface Needs {
  variables: { name: string; default: string; isOptional: boolean; isSet: boolean }[];
  paths: { path: string; isMount: boolean; isMissing: boolean }[];
}

/** A line of standard output, a message of standard error, or the end. */
interface Message {
  output?: string;
  note?: string;
  warning?: string;
  error?: string;
  replaced?: Replaced;
  change?: Change;
  problem?: FileProblem;
  needs?: Needs;
  /** A deploy has made its changes, and waits for their tasks. */
  applied?: boolean;
  code?: number;
}

export function withLine({ file, line, text }: FileProblem): string {
  const place = [file !== "-" && file, line > 0 && `line ${line}`].filter(Boolean).join(", ");
  return place ? `${place}: ${text}` : text;
}

function notesOf({ note, warning, problem }: Message): Note[] {
  if (problem) return problem.isError ? [] : [{ text: withLine(problem), isWarning: true }];
  const text = warning ?? note;
  return text ? [{ text, isWarning: warning !== undefined }] : [];
}

/** A row of `--dry-run`. */
export interface Step {
  Step: number;
  Action: string;
  Name: string;
  Node: string;
  Image: string;
  Reason: string;
}

export interface Difference {
  field: string;
  old: string;
  new: string;
}

/** An object that a dry run creates (+), changes (~) or removes (-). */
export interface Change {
  sign: "+" | "~" | "-";
  object: string;
  fields: Difference[];
}

export interface Plan {
  changes: Change[];
  steps: Step[];
  notes: Note[];
}

/** A row of `volume history`. */
export interface HistoryEntry {
  ID: string;
  Kind: string;
  Where: string;
  Size: string;
  TakenAt: string;
}

/** A line of `events --audit`. */
export interface AuditRecord {
  Type: string;
  Action: string;
  Actor: { ID: string; Attributes: Record<string, string> };
  time: number;
  Differences: { Field: string; Old: string; New: string }[];
}

/** Returns the server's description of a command, if the user may run it. */
export const permitted = (words: Words) =>
  session.value?.actions.find(({ command }) => command === words.slice(0, 2).join(" "));

const quoted = (word: string) => (/^[\w.:/=,@+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

export function lineOf(words: Words): string {
  const { fixedFlags = [], hasFile = false } = permitted(words) ?? {};
  return ["swarmctl", ...words.toSpliced(2, 0, ...fixedFlags), ...(hasFile ? ["-"] : [])]
    .map(quoted)
    .join(" ");
}

/** A call that runs a command. */
interface Request {
  method: string;
  request: string;
  input?: Uint8Array;
}

/** The server refuses more, but would get it first. */
const MOST_INPUT_BYTES = 4 << 20;

/** Passes on the messages of a process. Fails with its error message unless it exits with 0. */
async function follow(
  { method, request, input = new Uint8Array() }: Request,
  onMessage: (message: Message) => void,
  abort?: AbortSignal,
): Promise<void> {
  const errors: string[] = [];
  let code: number | undefined;
  const receive = (bytes: Uint8Array) => {
    const message = JSON.parse(new TextDecoder().decode(bytes)) as Message;
    code = message.code;
    if (message.problem?.isError) errors.push(withLine(message.problem));
    if (message.error !== undefined) errors.push(message.error);
    else onMessage(message);
  };
  if (input.length > MOST_INPUT_BYTES)
    throw new Error(
      "the text and its files are too large: the limit is 4 MB, of which a file takes a third more than its size",
    );
  await call(
    { method, inputBytes: input.length },
    new TextEncoder().encode(request),
    receive,
    abort,
    (send) => {
      for (let at = 0; at < input.length; at += INPUT_BYTES) send(input.subarray(at, at + INPUT_BYTES));
    },
  );
  if (code !== 0) throw new Error(errors.join("\n").trim() || `swarmctl exited with code ${code ?? -1}`);
}

/** Passes on the output and the notes of a command. Returns the data that it has replaced. */
export async function run(
  { words, confirmation, input }: { words: Words; confirmation: string; input?: Uint8Array },
  onNote: (note: Note) => void,
  onApplied?: () => void,
): Promise<Replaced | undefined> {
  let replaced: Replaced | undefined;
  await follow(
    { method: "swarmctl/Run", request: JSON.stringify({ words, confirmation }), input },
    (message) => {
      if (message.applied) onApplied?.();
      replaced ??= message.replaced;
      notesOf({ note: message.output, ...message }).forEach(onNote);
    },
  );
  return replaced;
}

/** Returns the JSON lines of a command's output, and its messages. `mayFail`: an exit code is no error if there are lines. */
async function read(request: Request, abort: AbortSignal, mayFail = false) {
  const [rows, notes, changes]: [unknown[], Note[], Change[]] = [[], [], []];
  const receive = (message: Message) => {
    if (message.output) rows.push(JSON.parse(message.output));
    if (message.change) changes.push(message.change);
    notes.push(...notesOf(message));
  };
  await follow(request, receive, abort).catch((error: unknown) => {
    if (!mayFail || rows.length === 0) throw error;
  });
  return { rows, notes, changes };
}

export async function dryRun(words: Words, abort: AbortSignal, input?: Uint8Array): Promise<Plan> {
  const request = JSON.stringify({ words, isDryRun: true });
  const { rows, notes, changes } = await read({ method: "swarmctl/Run", request, input }, abort);
  return { changes, steps: rows as Step[], notes };
}

export async function readAuditLog(sinceMs: number, abort: AbortSignal) {
  const { rows, notes } = await read(
    { method: "swarmctl/Audit", request: new Date(sinceMs).toISOString() },
    abort,
  );
  return { records: rows as AuditRecord[], notes };
}

/** Returns the snapshots, backups and replaced data of a volume, the newest first. */
export async function readVolumeHistory(volume: string, abort: AbortSignal) {
  const { rows, notes } = await read({ method: "swarmctl/VolumeHistory", request: volume }, abort);
  return { entries: rows as HistoryEntry[], notes };
}

/** Returns the rows of `check`. */
export async function readChecks(abort: AbortSignal) {
  const { rows } = await read({ method: "swarmctl/Check", request: "" }, abort, true);
  return rows as { Check: string; Result: string; Node: string; Found: string; Remedy: string }[];
}

/** Returns the rows of `schedule ls`. */
export async function readSchedules(abort: AbortSignal) {
  const { rows } = await read({ method: "swarmctl/Schedules", request: "" }, abort);
  return rows as { Name: string; Schedule: string; NextRun: string }[];
}

/** Returns the result of `stack export`. */
export async function readExport(name: string, abort: AbortSignal) {
  const { rows } = await read({ method: "swarmctl/Export", request: name }, abort);
  return rows[0] as { File: string; Warnings: string[]; Version: string };
}

/** Returns what a stack file needs, and its errors and warnings that show without the cluster, the errors first. */
export async function checkStack(input: Uint8Array, abort: AbortSignal) {
  const problems: FileProblem[] = [];
  let needs: Needs | undefined;
  const receive = (message: Message) => {
    if (message.problem) problems.push(message.problem);
    needs ??= message.needs;
  };
  await follow({ method: "swarmctl/CheckStack", request: "", input }, receive, abort).catch(
    (error: unknown) => {
      if (!problems.some((one) => one.isError)) throw error;
    },
  );
  return { needs, problems: problems.sort((a, b) => Number(b.isError) - Number(a.isError)) };
}
