// One node: its actions, and the consequences of its loss.

import { ActionButtons } from "../components/action-buttons";
import { Empty } from "../components/empty";
import { NodeCard } from "../components/node-card";
import { Steps } from "../components/plan";
import { ProblemCard } from "../components/problem";
import { ServiceLinks } from "../components/service-links";
import { dryRun, permitted } from "../connection/commands";
import { usePolled } from "../connection/polling";
import { counted, duration, now, withLocalTimes } from "../format";
import { Availability, Role } from "../gen/specs_pb";
import { drainCommand, nodeActions } from "../state/actions";
import { nameOfNode, nodes, services, type NodeView } from "../state/cluster";
import { useVolumes, type VolumeView } from "../state/data";
import { problemById } from "../state/problems";
import { isLive } from "../state/store";
import { MINUTE_MS, useHistory, useMachines } from "../state/usage";

export function Node({ reference }: { reference: string }) {
  const view = nodes.value.find((view) => view.reference === reference || view.id === reference);
  return view ? (
    <Page key={view.id} view={view} />
  ) : (
    <Empty text={`There is no node ${reference}.`} command="swarmctl node ls" />
  );
}

function Page({ view }: { view: NodeView }) {
  const [usage, machines] = [useHistory(3 * MINUTE_MS, 3), useMachines()];
  const problem = problemById.value.get(view.id);
  const mayDrain = view.node.spec?.availability !== Availability.DRAIN && permitted(drainCommand(view));
  return (
    <>
      <header class="heading">
        <h1>{view.name}</h1>
        <ActionButtons actions={nodeActions(view)} />
      </header>
      {problem && <ProblemCard problem={problem} />}
      <div class="split">
        <section>
          <NodeCard view={view} history={usage?.answers.get(view.id)} machine={machines?.get(view.id)} />
        </section>
        <div>
          <Loss view={view} />
          {mayDrain && <Drain view={view} />}
        </div>
      </div>
    </>
  );
}

function Loss({ view }: { view: NodeView }) {
  const { value: volumes, error } = useVolumes();
  const here = volumes?.filter((one) => one.nodeId === view.id);
  const copies =
    volumes?.filter(({ volume }) => volume.standby?.copy && volume.standby.nodeId === view.id) ?? [];
  const placesOf = services.value.map(({ name, cells, isJob }) => ({
    name,
    places: new Set(
      isJob ? [] : cells.filter((cell) => cell.look === "running").map((cell) => cell.task.nodeId),
    ),
  }));
  const affected = placesOf.filter(({ places }) => places.has(view.id));
  const namesOf = (isAlone: boolean) =>
    affected.filter(({ places }) => (places.size === 1) === isAlone).map(({ name }) => name);
  return (
    <section aria-label="If this host is lost">
      <h2>If this host is lost</h2>
      <dl class="panel consequences">
        <dt>Managers</dt>
        <dd>
          <Quorum view={view} />
        </dd>
        <dt>Services</dt>
        <dd>
          {affected.length === 0 && <p>No task runs here.</p>}
          {namesOf(true).length > 0 && (
            <p>
              <span class="name warning">Down until their tasks start elsewhere:</span>{" "}
              <ServiceLinks most={50} names={namesOf(true)} />
            </p>
          )}
          {namesOf(false).length > 0 && (
            <p>
              Continue with fewer tasks: <ServiceLinks most={12} names={namesOf(false)} />
            </p>
          )}
        </dd>
        <dt>Data</dt>
        <dd>
          {!here && <p class="muted">{error ?? "…"}</p>}
          {here?.length === 0 && <p>No volume has its newest data here.</p>}
          {here?.map((one) => (
            <Risk key={one.name} view={one} />
          ))}
          {copies.length > 0 && (
            <p>Standby copies that are lost: {copies.map((one) => one.name).join(", ")}.</p>
          )}
        </dd>
      </dl>
    </section>
  );
}

function Quorum({ view }: { view: NodeView }) {
  if (view.node.role !== Role.MANAGER) return <>No effect: it is a worker.</>;
  const managers = nodes.value.filter((one) => one.entry?.manager);
  if (managers.length === 1)
    return (
      <span class="name failure">It is the only manager: the cluster must be restored from a backup.</span>
    );
  const left = managers.filter((one) => one.id !== view.id && one.entry?.manager?.reachable).length;
  const text = `${left} of ${counted(managers.length, "manager")} left`;
  return 2 * left > managers.length ? (
    <>The quorum would hold: {text}.</>
  ) : (
    <span class="name failure">
      The quorum would be lost: {text}. No task could be replaced, and nothing changed.
    </span>
  );
}

/** Snapshots do not count: they are on the same host. */
function Risk({ view: { name, volume } }: { view: VolumeView }) {
  const { standby, backups } = volume;
  const since = (at: bigint) => `loses the last ${duration(now.value - Number(at))} of writes`;
  const [tone, text] = standby?.copy
    ? [
        "",
        `${standby.copy.current ? "loses nothing" : since(standby.copy.takenAtMs)}: its standby copy is on ${nameOfNode(standby.nodeId)}`,
      ]
    : backups?.newestMs
      ? ["warning", `${since(backups.newestMs)}, and must be restored from its backup`]
      : ["failure", "loses all its data: it has no standby copy and no backup"];
  return (
    <p>
      <a class={`name ${tone}`} href={`/data?q=${encodeURIComponent(name)}`}>
        {name}
      </a>{" "}
      {text}.{" "}
      {standby?.obstacle && (
        <span class="name warning">No automatic failover: {withLocalTimes(standby.obstacle)}</span>
      )}
    </p>
  );
}

function Drain({ view }: { view: NodeView }) {
  const { value, error } = usePolled(String(isLive.value), 15_000, (abort) =>
    dryRun(drainCommand(view), abort),
  );
  return (
    <section aria-label="If it is drained">
      <h2>If it is drained</h2>
      <div class="panel plan">
        {value ? <Steps plan={value} /> : <p class="note">{error ?? "Planning…"}</p>}
      </div>
    </section>
  );
}
