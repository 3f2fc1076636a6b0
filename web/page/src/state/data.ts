// Volumes, domains, addresses, secrets, configs and networks. A watch begins without them, so they are listed while a screen needs them.

import { control, isPermitted, unary } from "../connection/api";
import { loadEach, usePolled, type Polled } from "../connection/polling";
import { compare, groupBy } from "../format";
import type { DataEntry, VolumeEntry } from "../gen/control_pb";
import { SnapshotKind } from "../gen/node_pb";
import type { Volume } from "../gen/objects_pb";
import { DataKind } from "../gen/specs_pb";
import { isLive } from "./store";

const POLL_MS = 3000;
/** For the calls that a manager passes on to nodes. */
const NODES_POLL_MS = 30_000;
/** Types of file systems that every node mounts. */
const SHARED = ["nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "9p"];

export interface VolumeView {
  name: string;
  volume: Volume;
  services: string[];
  isShared: boolean;
  /** True if it has a backup schedule, or the cluster's default applies. */
  isScheduled: boolean;
  /** The node with the newest data; empty if no task has used it. */
  nodeId: string;
}

export const nameOf = (object?: { spec?: { annotations?: { name: string } } }) =>
  object?.spec?.annotations?.name ?? "";

function viewOf({ volume, services, defaultBackupAtMs }: VolumeEntry): VolumeView[] {
  if (!volume) return [];
  const copies = volume.copies.filter((copy) => copy.startedAtMs > volume.emptiedAtMs);
  const [newest] = copies.sort((a, b) => Number(b.startedAtMs - a.startedAtMs));
  const isShared = SHARED.includes(volume.spec?.options.type ?? "");
  const policy = volume.spec?.backup;
  const isScheduled = !!(policy?.schedule || policy?.extendedSchedule || defaultBackupAtMs);
  const nodeId = isShared ? "" : (newest?.nodeId ?? "");
  return [{ name: nameOf(volume), volume, services, isShared, isScheduled, nodeId }];
}

/** Each list has its own result, because only volumes, addresses and networks can be read without a leader. */
function useList<T>(
  pauseMs: number,
  list: (options: { abort: AbortSignal; stale: boolean }) => Promise<T[]>,
  name: (item: T) => string,
): Polled<T[]> {
  const stale = !isLive.value;
  return usePolled(String(stale), pauseMs, async (abort) =>
    (await list({ abort, stale })).sort((a, b) => compare(name(a), name(b))),
  );
}

export const useVolumes = () =>
  useList(
    POLL_MS,
    async (options) => (await unary(control.listVolumes, {}, options)).volumes.flatMap(viewOf),
    (view) => view.name,
  );

/** Returns the newest version of each name, followed by the older ones that services still use. */
function inUse(entries: DataEntry[]): DataEntry[] {
  return [...groupBy(entries, (entry) => nameOf(entry.object)).values()].flatMap((versions) =>
    versions
      .sort((a, b) => Number((b.object?.revision ?? 0n) - (a.object?.revision ?? 0n)))
      .filter((entry, at) => at === 0 || entry.services.length > 0),
  );
}

const useDataObjects = (kind: DataKind) =>
  useList(
    POLL_MS,
    async (options) =>
      inUse((await unary(control.listData, { kind, all: true, knowsStacks: true }, options)).data),
    (entry) => nameOf(entry.object),
  );

export const useData = () => ({
  volumes: useVolumes(),
  domains: useList(
    NODES_POLL_MS,
    async (options) => (await unary(control.listDomains, {}, options)).domains,
    (entry) => entry.domain?.name ?? "",
  ),
  addresses: useList(
    POLL_MS,
    async (options) => (await unary(control.listAddresses, {}, options)).addresses,
    (entry) => entry.address,
  ),
  secrets: useDataObjects(DataKind.SECRET),
  configs: useDataObjects(DataKind.CONFIG),
  networks: useList(
    POLL_MS,
    async (options) => (await unary(control.listNetworks, {}, options)).networks,
    nameOf,
  ),
});

export type Data = ReturnType<typeof useData>;

/** Returns the time of the newest snapshot of each volume, or 0. A volume is missing if its nodes have not answered. */
export function useSnapshots(names: string[]): Map<string, number> | undefined {
  const newest = async (reference: string, abort: AbortSignal) => {
    const { entries, warnings } = await unary(control.listVolumeSnapshots, { reference }, { abort });
    if (entries.length === 0 && warnings.length > 0) throw new Error(warnings.join());
    const taken = entries.find(({ snapshot }) => snapshot?.kind !== SnapshotKind.REPLACED);
    return Number(taken?.snapshot?.takenAtMs ?? 0);
  };
  return usePolled(`${String(isLive.value)} ${names.join()}`, NODES_POLL_MS, (abort) =>
    loadEach(isPermitted(control.listVolumeSnapshots) ? names : [], abort, newest),
  ).value;
}
