// Commands of swarmctl, which its server runs for the page. web/src/action.rs has the permitted ones.

import { call, session } from "./socket";

/** The words after `swarmctl`: a command, its flags, and its argument last. */
export type Words = string[];

/** A message of standard error, which ctl/src/output/message.rs writes. */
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

/** A line of standard output, a message of standard error, or the end. */
interface Message {
  output?: string;
  note?: string;
  warning?: string;
  error?: string;
  replaced?: Replaced;
  change?: Change;
  code?: number;
}

function notesOf({ note, warning }: Message): Note[] {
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

/** An object that a dry run changes. Without fields, it is removed. */
export interface Change {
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

export const lineOf = (words: Words) => ["swarmctl", ...words].map(quoted).join(" ");

/** Passes on the messages of a process. Fails with its error message unless it exits with 0. */
async function follow(
  method: string,
  request: string,
  onMessage: (message: Message) => void,
  abort?: AbortSignal,
): Promise<void> {
  const errors: string[] = [];
  let code: number | undefined;
  const receive = (bytes: Uint8Array) => {
    const message = JSON.parse(new TextDecoder().decode(bytes)) as Message;
    code = message.code;
    if (message.error !== undefined) errors.push(message.error);
    else onMessage(message);
  };
  await call({ method }, new TextEncoder().encode(request), receive, abort);
  if (code !== 0) throw new Error(errors.join("\n").trim() || `swarmctl exited with code ${code ?? -1}`);
}

/** Passes on the output and the notes of a command. Returns the data that it has replaced. */
export async function run(
  words: Words,
  confirmation: string,
  onNote: (note: Note) => void,
): Promise<Replaced | undefined> {
  let replaced: Replaced | undefined;
  await follow("swarmctl/Run", JSON.stringify({ words, confirmation }), (message) => {
    replaced ??= message.replaced;
    notesOf({ note: message.output, ...message }).forEach(onNote);
  });
  return replaced;
}

/** Returns the JSON lines of a command's output, and its messages. `mayFail`: an exit code is no error if there are lines. */
async function read(method: string, request: string, abort: AbortSignal, mayFail = false) {
  const [rows, notes, changes]: [unknown[], Note[], Change[]] = [[], [], []];
  const receive = (message: Message) => {
    if (message.output) rows.push(JSON.parse(message.output));
    if (message.change) changes.push(message.change);
    notes.push(...notesOf(message));
  };
  await follow(method, request, receive, abort).catch((error: unknown) => {
    if (!mayFail || rows.length === 0) throw error;
  });
  return { rows, notes, changes };
}

export async function dryRun(words: Words, abort: AbortSignal): Promise<Plan> {
  const { rows, notes, changes } = await read(
    "swarmctl/Run",
    JSON.stringify({ words, isDryRun: true }),
    abort,
  );
  return { changes, steps: rows as Step[], notes };
}

export async function readAuditLog(sinceMs: number, abort: AbortSignal) {
  const { rows, notes } = await read("swarmctl/Audit", new Date(sinceMs).toISOString(), abort);
  return { records: rows as AuditRecord[], notes };
}

/** Returns the snapshots, backups and replaced data of a volume, the newest first. */
export async function readVolumeHistory(volume: string, abort: AbortSignal) {
  const { rows, notes } = await read("swarmctl/VolumeHistory", volume, abort);
  return { entries: rows as HistoryEntry[], notes };
}

/** Returns the rows of `check`. */
export async function readChecks(abort: AbortSignal) {
  const { rows } = await read("swarmctl/Check", "", abort, true);
  return rows as { Check: string; Result: string; Node: string; Found: string; Remedy: string }[];
}

/** Returns the rows of `schedule ls`. */
export async function readSchedules(abort: AbortSignal) {
  const { rows } = await read("swarmctl/Schedules", "", abort);
  return rows as { Name: string; Schedule: string; NextRun: string }[];
}
