// Typed calls of the daemon's API.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethod, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { Control } from "../gen/control_pb";
import { NodeApi } from "../gen/reach_pb";
import type { Difference } from "./commands";
import { call, session, type Target } from "./socket";

export const control = Control.method;
export const nodeApi = NodeApi.method;

type Method<I, O> = DescMethod & { input: I; output: O };
type Options<I extends DescMessage> = Omit<Target, "method"> & {
  abort?: AbortSignal;
  /** Gets a function for further requests, if the call takes a stream. */
  onOpen?: (input: (request: MessageInitShape<I>) => void) => void;
};

const path = (method: DescMethod) => `${method.parent.typeName}/${method.name}`;

/** True if the user's rights permit the call. The daemon checks them again. */
export function isPermitted(method: DescMethod): boolean {
  return session.value?.calls.includes(path(method)) ?? false;
}

export function stream<I extends DescMessage, O extends DescMessage>(
  method: Method<I, O>,
  request: MessageInitShape<I>,
  onMessage: (message: MessageShape<O>) => unknown,
  { abort, onOpen, ...target }: Options<I> = {},
): Promise<void> {
  const encode = (one: MessageInitShape<I>) => toBinary<I>(method.input, create<I>(method.input, one));
  const decode = (message: Uint8Array) => onMessage(fromBinary<O>(method.output, message));
  return call({ method: path(method), ...target }, encode(request), decode, abort, (input) =>
    onOpen?.((more) => input(encode(more))),
  );
}

export async function unary<I extends DescMessage, O extends DescMessage>(
  method: Method<I, O>,
  request: MessageInitShape<I>,
  options?: Options<I>,
): Promise<MessageShape<O>> {
  let response = create<O>(method.output);
  await stream(method, request, (message) => (response = message), options);
  return response;
}

/** A version of a service, as `swarmctl service history` computes it. */
export interface Version {
  number: number;
  at: number;
  user: string;
  machine: string;
  image: string;
  missing: string[];
  changes: Difference[];
}

export async function getVersions(serviceId: string, abort: AbortSignal): Promise<Version[]> {
  let versions: Version[] = [];
  const decode = (message: Uint8Array) =>
    (versions = JSON.parse(new TextDecoder().decode(message)) as Version[]);
  await call({ method: "swarmctl/Versions" }, new TextEncoder().encode(serviceId), decode, abort);
  return versions;
}
