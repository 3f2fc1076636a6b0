// Resources: volumes with the age of their copies, domains, floating addresses, secrets, configs and networks.

import type { ComponentChildren } from "preact";
import { ActionButtons } from "../components/action-buttons";
import { matches, Search } from "../components/controls";
import { Prose } from "../components/prose";
import { ServiceLinks } from "../components/service-links";
import type { Polled } from "../connection/polling";
import { duration, now, time } from "../format";
import { AddressEntry_State, type DataEntry } from "../gen/control_pb";
import type { DataObject, Network } from "../gen/objects_pb";
import { NetworkSpec_Driver, Port_Mode } from "../gen/specs_pb";
import { parameter } from "../router";
import { volumeCopies, type Action } from "../state/actions";
import { nameOfNode, nodePath, services } from "../state/cluster";
import { nameOf, useData, useSnapshots, type VolumeView } from "../state/data";
import { createData, removeData, updateData, type Noun } from "../state/edits";
import { restore } from "../state/restore";

const MOST_ROWS = 100;
/** The axis of ages is logarithmic, from a second to a month. */
const MONTH_MS = 30 * 86_400_000;

export function Data() {
  const lists = useData();
  const isShown = (view: VolumeView) => matches([view.name, ...view.services]);
  const volumes = lists.volumes.value?.filter(isShown) ?? [];
  const snapshots = useSnapshots(volumes.slice(0, MOST_ROWS).map((view) => view.name));
  const usersOf = ({ id, spec }: Network) =>
    services.value
      .filter(({ service }) =>
        spec?.ingress
          ? service.endpoint?.ports.some((port) => port.mode === Port_Mode.INGRESS)
          : service.spec?.task?.networks.some((one) => one.networkId === id),
      )
      .map((view) => view.name);
  return (
    <>
      <header class="heading">
        <h1>Resources</h1>
        <Search label="Filter by name or service" />
      </header>
      <p class="facts contents">
        {["Volumes", "Domains", "Floating addresses", "Secrets", "Configs", "Networks"].map((title) => (
          <button
            key={title}
            onClick={() => document.querySelector(`section[aria-label="${title}"]`)?.scrollIntoView()}
          >
            {title}
          </button>
        ))}
      </p>
      <Table
        title="Volumes"
        columns={["Node", "Services", "Snapshot", "Standby copy", "Backup", "Age: 1 s to 30 days", ""]}
        origin="A stack file creates them with `volumes`."
        list={lists.volumes}
        isShown={isShown}
        row={(view) => volumeCells(view, snapshots)}
      />
      <Table
        title="Domains"
        columns={["Service", "Certificate"]}
        origin="A service gets one with `x-domains` in its stack file."
        list={lists.domains}
        isShown={({ domain, service }) => matches([domain?.name ?? "", service])}
        row={({ domain, service, issuer, expiresMs, problem }) => [
          `${domain?.name ?? ""}${domain?.path ?? ""}`,
          <ServiceLinks names={[service]} />,
          <>
            {issuer ? `${issuer}, until ${time(expiresMs)}` : "the cluster's own authority"}
            {problem && (
              <p class="name warning">
                <Prose text={problem} />
              </p>
            )}
          </>,
        ]}
      />
      <Table
        title="Floating addresses"
        columns={["Node", "State"]}
        origin="An admin can add an address that moves to another node after a failure."
        list={lists.addresses}
        isShown={({ address, nodeName }) => matches([address, nodeName])}
        row={({ address, nodeName, state, problem, remedy, warning }) => [
          address,
          nodeName ? <a href={nodePath(nodeName)}>{nodeName}</a> : <span class="muted">none</span>,
          <>
            {AddressEntry_State[state].toLowerCase()}
            {problem && (
              <p class="name warning">
                <Prose text={remedy ? `${problem}. Remedy: ${remedy}` : problem} />
              </p>
            )}
            {warning && <p class="muted">{warning}</p>}
          </>,
        ]}
      />
      <DataTable title="Secrets" noun="secret" entries={lists.secrets} />
      <DataTable title="Configs" noun="config" entries={lists.configs} />
      <Table
        title="Networks"
        columns={["Services", "Subnets", "Kind"]}
        origin="Each stack gets its own."
        list={lists.networks}
        isShown={(network) => matches([nameOf(network), ...usersOf(network)])}
        row={(network) => [
          nameOf(network),
          <ServiceLinks names={usersOf(network)} />,
          <code>{network.subnets.map((subnet) => subnet.net).join(" ")}</code>,
          [
            NetworkSpec_Driver[network.spec?.driver ?? NetworkSpec_Driver.OVERLAY].toLowerCase(),
            network.spec?.ingress && "published ports",
            network.spec?.internal && "internal",
            network.spec?.notEncrypted && "not encrypted",
          ]
            .filter(Boolean)
            .join(", "),
        ]}
      />
    </>
  );
}

function volumeCells(
  { name, volume, services, isShared, isScheduled, nodeId }: VolumeView,
  snapshots?: Map<string, number>,
) {
  const { standby, backups } = volume;
  const snapshot = snapshots?.get(name);
  const standbyAt = standby?.copy?.current ? now.value : Number(standby?.copy?.takenAtMs ?? 0);
  const backupAt = Number(backups?.newestMs ?? 0);
  const marks = Object.entries({ snapshot: snapshot ?? 0, standby: standbyAt, backup: backupAt }).filter(
    ([, at]) => at > 0,
  );
  const left = (at: number) =>
    Math.min(1, Math.log(Math.max(1, (now.value - at) / 1000)) / Math.log(MONTH_MS / 1000));
  return [
    name,
    nodeId ? (
      <a href={nodePath(nameOfNode(nodeId))}>{nameOfNode(nodeId)}</a>
    ) : (
      <span class="muted">{isShared ? "shared" : "no data yet"}</span>
    ),
    <ServiceLinks names={services} />,
    snapshot === undefined ? (
      <span class="muted">{snapshots ? "unknown" : "…"}</span>
    ) : (
      <Age kind="snapshot" at={snapshot} />
    ),
    <Age
      kind="standby"
      at={standbyAt}
      text={
        standby?.copy &&
        `${standby.copy.current ? "current" : duration(now.value - standbyAt)} on ${nameOfNode(standby.nodeId)}`
      }
      problem={standby?.error || standby?.obstacle}
      isDue={standby !== undefined}
    />,
    <Age kind="backup" at={backupAt} problem={backups?.error} isDue={isScheduled} />,
    marks.length > 0 && (
      <span class="ages" aria-hidden="true">
        {marks.map(([kind, at]) => (
          <i key={kind} class={`copy ${kind}`} style={{ left: `${100 * left(at)}%` }} />
        ))}
      </span>
    ),
    !isShared && <ActionButtons actions={[...volumeCopies(name), restore(name)]} />,
  ];
}

interface AgeProps {
  kind: string;
  /** 0: there is no copy. */
  at: number;
  text?: string;
  problem?: string;
  /** The volume is set up for this copy. */
  isDue?: boolean;
}

function Age({ kind, at, text, problem, isDue }: AgeProps) {
  return (
    <>
      {at > 0 ? (
        <span title={time(at, true)}>
          <i class={`copy ${kind}`} /> {text ?? duration(now.value - at)}
        </span>
      ) : (
        <span class="muted">{isDue ? "not yet" : "none"}</span>
      )}
      {problem && (
        <p class="name warning">
          <Prose text={problem} />
        </p>
      )}
    </>
  );
}

function DataTable({ title, noun, entries }: { title: string; noun: Noun; entries: Polled<DataEntry[]> }) {
  const isNewest = (object?: DataObject) =>
    entries.value?.find((one) => nameOf(one.object) === nameOf(object))?.object === object;
  return (
    <Table
      title={title}
      columns={["Services", "Version", "Changed", ""]}
      create={createData(noun)}
      origin={`A stack file creates them with \`${noun}s\`.`}
      list={entries}
      isShown={(entry) => matches([nameOf(entry.object), ...entry.services])}
      row={({ object, services }) => [
        nameOf(object),
        <ServiceLinks names={services} />,
        <>
          {String(object?.revision || 1)}
          {!isNewest(object) && <span class="name warning"> outdated</span>}
        </>,
        time(object?.meta?.updatedAtMs ?? 0),
        object && isNewest(object) && (
          <ActionButtons
            actions={[updateData(noun, object), services.length === 0 && removeData(noun, nameOf(object))]}
          />
        ),
      ]}
    />
  );
}

interface TableProps<T> {
  title: string;
  /** Those after the name. */
  columns: string[];
  /** How the first item comes about. */
  origin: string;
  create?: Action;
  list: Polled<T[]>;
  isShown: (item: T) => boolean;
  row: (item: T) => ComponentChildren[];
}

function Table<T>({ title, columns, origin, create, list, isShown, row }: TableProps<T>) {
  const items = list.value?.filter(isShown) ?? [];
  return (
    <section aria-label={title}>
      <div class="heading">
        <h2>{title}</h2>
        <ActionButtons actions={[create]} />
      </div>
      {list.error && <p class="muted">Cannot be read now: {list.error}.</p>}
      {!list.value ? (
        !list.error && <p class="muted">…</p>
      ) : items.length === 0 ? (
        <p class="muted">
          <Prose text={parameter("q") ? "None matches the filter." : `None yet. ${origin}`} />
        </p>
      ) : (
        <div class="panel rows">
          <table class={title.toLowerCase()}>
            <thead>
              <tr>
                {["Name", ...columns].map((column) => (
                  <th key={column}>{column}</th>
                ))}
              </tr>
            </thead>
            <tbody>
              {items.slice(0, MOST_ROWS).map((item, at) => (
                <tr key={at} tabIndex={-1} data-item>
                  {row(item).map((cell, column) => (
                    <td key={column} class={column === 0 ? "name" : ""} data-label={columns[column - 1]}>
                      {cell}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      {items.length > MOST_ROWS && (
        <p class="note">
          Showing {MOST_ROWS} of {items.length}. Use the filter to find the others.
        </p>
      )}
    </section>
  );
}
