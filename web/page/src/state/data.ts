// Volumes, domains, secrets, configs and networks. A watch begins without them, so they are listed while a screen needs them.

import { control, isPermitted, unary } from "../connection/api";
import { loadEach, usePolled, type Polled } from "../connection/polling";
import { compare } from "../format";
import type { VolumeEntry } from "../gen/control_pb";
import type { Volume } from "../gen/objects_pb";
import { DataKind } from "../gen/specs_pb";
import { freshness, isLive } from "./store";

const POLL_MS = 3000;
const SNAPSHOTS_POLL_MS = 30_000;
/** Types of file systems that every node mounts. */
const SHARED = ["nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "9p"];

export interface VolumeView {
  name: string;
  volume: Volume;
  services: string[];
  isShared: boolean;
  /** The node with the newest data; empty if no task has used it. */
  nodeId: string;
}

export const nameOf = (object?: { spec?: { annotations?: { name: string } } }) =>
  object?.spec?.annotations?.name ?? "";

function viewOf({ volume, services }: VolumeEntry): VolumeView[] {
  if (!volume) return [];
  const copies = volume.copies.filter((copy) => copy.startedAtMs > volume.emptiedAtMs);
  const [newest] = copies.sort((a, b) => Number(b.startedAtMs - a.startedAtMs));
  const isShared = SHARED.includes(volume.spec?.options.type ?? "");
  return [
    { name: nameOf(volume), volume, services, isShared, nodeId: isShared ? "" : (newest?.nodeId ?? "") },
  ];
}

const optionsFor = (abort: AbortSignal) => ({ abort, stale: freshness.peek().state !== "live" });

async function listVolumes(abort: AbortSignal): Promise<VolumeView[]> {
  const { volumes } = await unary(control.listVolumes, {}, optionsFor(abort));
  return volumes.flatMap(viewOf).sort((a, b) => compare(a.name, b.name));
}

async function listAll(abort: AbortSignal) {
  const options = optionsFor(abort);
  const listData = async (kind: DataKind) =>
    (await unary(control.listData, { kind }, options)).data.sort((a, b) =>
      compare(nameOf(a.object), nameOf(b.object)),
    );
  const [volumes, { domains }, secrets, configs, { networks }] = await Promise.all([
    listVolumes(abort),
    unary(control.listDomains, {}, options),
    listData(DataKind.SECRET),
    listData(DataKind.CONFIG),
    unary(control.listNetworks, {}, options),
  ]);
  return {
    volumes,
    domains,
    secrets,
    configs,
    networks: networks.sort((a, b) => compare(nameOf(a), nameOf(b))),
  };
}

export type Data = Awaited<ReturnType<typeof listAll>>;

export const useData = (): Polled<Data> => usePolled(String(isLive.value), POLL_MS, listAll);
export const useVolumes = () => usePolled(String(isLive.value), POLL_MS, listVolumes);

/** Returns the time of the newest snapshot of each volume, or 0. A volume is missing if its nodes have not answered. */
export function useSnapshots(names: string[]): Map<string, number> | undefined {
  const newest = async (reference: string, abort: AbortSignal) => {
    const { entries, warnings } = await unary(control.listVolumeSnapshots, { reference }, { abort });
    if (entries.length === 0 && warnings.length > 0) throw new Error(warnings.join());
    return Number(entries[0]?.snapshot?.takenAtMs ?? 0);
  };
  return usePolled(`${String(isLive.value)} ${names.join()}`, SNAPSHOTS_POLL_MS, (abort) =>
    loadEach(isPermitted(control.listVolumeSnapshots) ? names : [], abort, newest),
  ).value;
}
