// The WebSocket to the server: login, and calls as bytes. web/src/frame.rs describes the messages.

import { signal } from "@preact/signals";

/** The server's answer to a login. */
export interface Session {
  token: string;
  title: string;
  user: string;
  /** Such as `operator,stack=shop`. */
  rights: string;
  /** The stacks to which the user is limited; empty: the whole cluster. */
  stacks: string[];
  /** The methods that the user may call. */
  calls: string[];
  /** The commands that the user may run. */
  actions: {
    command: string;
    losesData: boolean;
    fixedFlags: string[];
    hasFile: boolean;
    hasDryRun: boolean;
  }[];
  hasAuditLog: boolean;
  taskStates: TaskState[];
  alertKinds: { number: number; name: string }[];
  stackLabel: string;
}

export interface TaskState {
  number: number;
  name: string;
  isTerminal: boolean;
  consumesResources: boolean;
}

export interface Target {
  method: string;
  node?: string;
  stale?: boolean;
  /** The size of a command's standard input, which follows in further requests. */
  inputBytes?: number;
}

/** Stays while the socket is closed. */
export const session = signal<Session>();
export const socketState = signal<"connecting" | "open" | "closed" | "refused">("connecting");

/** The server's reason for the last failed connection, if it gave one. */
export const closeReason = signal("");
/** True at the domain of `swarmctl ui enable`, where the login is a cookie and its mask. */
export const isTeam = location.protocol === "https:";
/** The token of an invitation that was opened in this tab. */
export const invitation = signal("");

/** The error of a call whose result is unknown. */
export class LostConnection extends Error {}

const [OPEN, DATA, END, CANCEL, CREDIT, INPUT] = [0, 1, 2, 3, 4, 6];
/** Well below the limit for a message of the socket. */
export const INPUT_BYTES = 32 << 10;
const HEADER_BYTES = 5;
const CREDIT_BYTES = 64 << 10;
const REFUSED = 4001;
/** Three heartbeats. A broken tunnel closes nothing. */
const SILENCE_MS = 15_000;
const RETRY_MS = 1000;
const TOKEN = "swarmd-token";
/** The part of a team's login that other ports of this host do not get: see web/src/team/mask.rs. */
const MASK = "swarmd-mask";
/** Precedes the mask after single sign-on. */
const NEW_MASK = "#login=";

interface Call {
  /** Bytes of incomplete messages. */
  pieces: Uint8Array[];
  buffered: number;
  /** Bytes needed before the next message can be complete. */
  needed: number;
  uncredited: number;
  /** Returns a promise if the server must wait until the message is processed. */
  onMessage: (message: Uint8Array) => unknown;
  processed?: unknown;
  end: (error?: Error) => void;
}

const calls = new Map<number, Call>();
/** Calls that wait for the socket. */
const waiting: (() => void)[] = [];
let lastCall = 0;
let socket: WebSocket | undefined;
let key = "";

export const mask = () => localStorage.getItem(MASK) ?? "";

export function connect(): void {
  if (isTeam && location.hash.startsWith(NEW_MASK)) {
    localStorage.setItem(MASK, location.hash.slice(NEW_MASK.length));
    dropFragment();
  }
  takeKey();
  open();
  // A new link was pasted into this tab, or opened in another one.
  const retry = () => {
    takeKey();
    if (socketState.value === "refused") open();
  };
  addEventListener("hashchange", retry);
  addEventListener("storage", retry);
}

function takeKey(): void {
  const prefix = isTeam ? "#invite=" : "#key=";
  if (!location.hash.startsWith(prefix)) return;
  const value = location.hash.slice(prefix.length);
  // An invitation stays in the address until it is accepted: for a reload, and for "Open in browser" of a chat program.
  if (isTeam) {
    invitation.value = value;
  } else {
    key = value;
    dropFragment();
  }
}

const dropFragment = () => history.replaceState(null, "", location.pathname + location.search);

export function dropInvitation(): void {
  dropFragment();
  invitation.value = "";
}

/** Uses a new cookie. A tab without a login needs no reload for it, and so keeps its drafts. */
export function adoptLogin(newMask: string): void {
  localStorage.setItem(MASK, newMask);
  dropInvitation();
  if (socketState.value === "refused") open();
  else location.reload();
}

function open(): void {
  if (socketState.value === "refused") socketState.value = "connecting";
  const own = (socket = new WebSocket(`${isTeam ? "wss" : "ws"}://${location.host}/socket`));
  own.binaryType = "arraybuffer";
  const close = (code?: number, reason = "") => {
    clearTimeout(watchdog);
    own.onclose = own.onmessage = null;
    own.close();
    closeReason.value = reason;
    // So the next login changes the value, which wakes the tabs that wait for one.
    if (isTeam && code === REFUSED) localStorage.removeItem(TOKEN);
    socketState.value = code === REFUSED ? "refused" : "closed";
    for (const call of calls.values()) call.end(new LostConnection("the connection to the server was lost"));
    if (code !== REFUSED) setTimeout(open, RETRY_MS);
  };
  let watchdog = setTimeout(close, SILENCE_MS);
  own.onopen = () =>
    own.send(JSON.stringify({ key, token: localStorage.getItem(TOKEN) ?? "", mask: mask() }));
  own.onclose = (event) => close(event.code, event.reason);
  own.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => {
    clearTimeout(watchdog);
    watchdog = setTimeout(close, SILENCE_MS);
    if (typeof data === "string") begin(JSON.parse(data) as Session);
    else receive(data);
  };
}

function begin(next: Session): void {
  key = "";
  localStorage.setItem(TOKEN, next.token);
  // Another process has the port now, possibly for another cluster or user. At a domain: another user or version.
  if (session.value && session.value.token !== next.token) {
    location.reload();
    return;
  }
  session.value ??= next;
  socketState.value = "open";
  for (const resume of waiting.splice(0)) resume();
}

function receive(frame: ArrayBuffer): void {
  const view = new DataView(frame);
  const [kind, id, payload] = [view.getUint8(0), view.getUint32(1), new Uint8Array(frame, HEADER_BYTES)];
  const call = calls.get(id);
  if (call && kind === END) {
    const status = JSON.parse(new TextDecoder().decode(payload)) as { code: number; message: string };
    call.end(status.code === 0 ? undefined : new Error(status.message || `gRPC status ${status.code}`));
  } else if (call && kind === DATA) {
    call.pieces.push(payload);
    call.buffered += payload.length;
    if (call.buffered >= call.needed) deliver(id, call);
    call.uncredited += payload.length;
    if (call.uncredited >= CREDIT_BYTES) {
      const amount = new Uint8Array(4);
      new DataView(amount.buffer).setUint32(0, call.uncredited);
      void Promise.resolve(call.processed).then(() => {
        if (calls.has(id)) send(CREDIT, id, amount);
      });
      call.uncredited = 0;
    }
  }
}

/** Passes on the complete messages of a call. Each has the prefix of gRPC: a flag and its length. */
function deliver(id: number, call: Call): void {
  let rest = concat(call.pieces);
  while (calls.has(id)) {
    const length = rest.length < HEADER_BYTES ? 0 : new DataView(rest.buffer, rest.byteOffset).getUint32(1);
    call.needed = HEADER_BYTES + length;
    if (rest.length < call.needed) break;
    call.processed = call.onMessage(rest.subarray(HEADER_BYTES, call.needed));
    rest = rest.subarray(call.needed);
  }
  call.pieces = [rest];
  call.buffered = rest.length;
}

function concat(pieces: Uint8Array[]): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let at = 0;
  for (const piece of pieces) {
    whole.set(piece, at);
    at += piece.length;
  }
  return whole;
}

function send(kind: number, id: number, ...payload: Uint8Array[]): void {
  const header = new Uint8Array([kind, 0, 0, 0, 0]);
  new DataView(header.buffer).setUint32(1, id);
  // A socket is closing for a while before its `close` event ends the calls.
  if (socket?.readyState === WebSocket.OPEN) socket.send(concat([header, ...payload]));
}

/** Runs a call as soon as the socket is open. Fails with the daemon's message, or after `abort`.
 * `onOpen` gets a function for further requests. */
export async function call(
  target: Target,
  request: Uint8Array,
  onMessage: Call["onMessage"],
  abort?: AbortSignal,
  onOpen?: (input: (request: Uint8Array) => void) => void,
): Promise<void> {
  while (socketState.peek() !== "open") await new Promise<void>((resolve) => waiting.push(resolve));
  abort?.throwIfAborted();
  const id = ++lastCall;
  return new Promise((resolve, reject) => {
    const end = (error?: Error) => {
      calls.delete(id);
      abort?.removeEventListener("abort", cancel);
      if (error) reject(error);
      else resolve();
    };
    const cancel = () => {
      send(CANCEL, id);
      end(new Error("cancelled"));
    };
    abort?.addEventListener("abort", cancel);
    calls.set(id, { pieces: [], buffered: 0, needed: HEADER_BYTES, uncredited: 0, onMessage, end });
    send(OPEN, id, new TextEncoder().encode(`${JSON.stringify(target)}\n`), request);
    onOpen?.((more) => {
      if (calls.has(id)) send(INPUT, id, more);
    });
  });
}
