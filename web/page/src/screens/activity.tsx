// Activity: events, and for admins who has changed what.

import { useEffect, useRef, useState } from "preact/hooks";
import { Choice, matches, Search } from "../components/controls";
import { Empty } from "../components/empty";
import { difference, differencesOf, EventText, type Happening } from "../components/event";
import { Notes } from "../components/plan";
import { readAuditLog, type AuditRecord, type Note } from "../connection/commands";
import { usePolled } from "../connection/polling";
import { session } from "../connection/socket";
import { counted, time } from "../format";
import type { ClusterEvent } from "../gen/control_pb";
import { parameter } from "../router";
import { changes, followEvents, isNoise, keyOf } from "../state/changes";
import { nameOfNode } from "../state/cluster";

const MOST_ENTRIES = 200;
const MOST_LINES = 8;
const DAY_MS = 86_400_000;
const PERIODS: [string, string][] = [
  ["1", "24 hours"],
  ["7", "7 days"],
  ["90", "90 days"],
];
/** The audit log has no stream. It is read after each change, and at this interval for the records without an event. */
const AUDIT_POLL_MS = 30_000;

interface Entry {
  key: string;
  at: number;
  event: Happening;
  author?: string;
  lines: string[];
}

const isMatch = ({ event, author = "", lines }: Entry) =>
  matches([event.type, event.action, event.attributes.name ?? "", author, ...lines]);

export function Activity() {
  const kinds: [string, string][] = [
    ["events", "Events"],
    ["tasks", "Events with tasks"],
  ];
  if (session.value?.hasAuditLog) {
    kinds.unshift(["audit", "Changes by users"]);
    kinds.push(["logins", "Logins"]);
  }
  const chosen = (name: string, options: [string, string][]) =>
    (options.find(([value]) => value === parameter(name)) ?? options[0])?.[0] ?? "";
  const [kind, days] = [chosen("show", kinds), chosen("days", PERIODS)];
  return (
    <>
      <header class="heading">
        <h1>Activity</h1>
        <Choice label="Show" name="show" value={kind} options={kinds} />
        <Choice label="Period" name="days" value={days} options={PERIODS} />
        <Search label="Filter by object, user or field" delayMs={300} />
      </header>
      {kind === "audit" || kind === "logins" ? (
        <AuditLog key={days} lengthMs={Number(days) * DAY_MS} showsLogins={kind === "logins"} />
      ) : (
        <Events
          key={`${kind} ${days} ${parameter("q")}`}
          lengthMs={Number(days) * DAY_MS}
          withoutTasks={kind === "events"}
        />
      )}
    </>
  );
}

function entryOf(event: ClusterEvent): Entry {
  const { node, message, error, detail, user } = event.attributes;
  const lines = [
    ...differencesOf(event),
    node && `on ${nameOfNode(node)}`,
    message !== "update completed" && message,
    error,
    detail,
  ];
  return {
    key: keyOf(event),
    at: Number(event.atMs),
    event,
    author: user,
    lines: lines.filter((line): line is string => !!line),
  };
}

function Events({ lengthMs, withoutTasks }: { lengthMs: number; withoutTasks: boolean }) {
  const [events, setEvents] = useState<ClusterEvent[]>([]);
  useEffect(() => {
    const controller = new AbortController();
    const isWanted = (event: ClusterEvent) => !isNoise(event) && isMatch(entryOf(event));
    const selection = { sinceMs: Date.now() - lengthMs, withoutTasks, most: MOST_ENTRIES + 1, isWanted };
    void followEvents(selection, setEvents, controller.signal);
    return () => controller.abort();
  }, []);
  return <Entries entries={events.map(entryOf)} notes={[]} />;
}

const LOGIN = /^ui\.login\.(.*)\.[0-9a-f]{16}$/;

/** The audit log has a login as a field of the cluster, with a value such as `sso until TIME RIGHTS ADDRESS`. */
function ofLogin({ Field, Old, New }: AuditRecord["Differences"][number]): Pick<Entry, "event" | "lines"> {
  const [kind, , , rights = "", address] = (New || Old).split(" ");
  const actions =
    kind === "invitation" ? ["was invited", "lost an invitation"] : ["logged in", "was logged out"];
  const attributes = { name: LOGIN.exec(Field)?.[1] ?? "" };
  return {
    event: { id: "", type: "user", action: actions[New ? 0 : 1] ?? "", attributes },
    lines: [
      [rights, kind === "sso" && "single sign-on", address && `from ${address}`].filter(Boolean).join(" · "),
    ],
  };
}

function AuditLog({ lengthMs, showsLogins }: { lengthMs: number; showsLogins: boolean }) {
  const last = useRef<
    { change?: ClusterEvent; at: number; log: Awaited<ReturnType<typeof readAuditLog>> } | undefined
  >(undefined);
  const { value, error } = usePolled("", 1000, async (abort) => {
    const [change, at] = [changes.peek()[0], Date.now()];
    if (!last.current || last.current.change !== change || at - last.current.at > AUDIT_POLL_MS)
      last.current = { change, at, log: await readAuditLog(at - lengthMs, abort) };
    return last.current.log;
  });
  if (!value)
    return error ? (
      <Empty text={`The audit log cannot be read: ${error}`} />
    ) : (
      <div class="placeholder" aria-busy="true" />
    );
  const entries = value.records.flatMap(({ Type, Action, Actor, time, Differences }, at): Entry[] => {
    const { user, machine, detail } = Actor.Attributes;
    const head = { key: String(at), at: time * 1000, author: [user, machine].filter(Boolean).join(" on ") };
    const logins = Differences.filter(({ Field }) => Type === "cluster" && LOGIN.test(Field));
    if (showsLogins) return logins.map((one) => ({ ...head, key: `${at} ${one.Field}`, ...ofLogin(one) }));
    const others = Differences.filter((one) => !logins.includes(one));
    if (logins.length > 0 && others.length === 0) return [];
    const lines = others.map(({ Field, Old, New }) =>
      Action === "create" ? `${Field} ${New}` : difference(Field, Old, New),
    );
    const event = { id: Actor.ID, type: Type, action: Action, attributes: Actor.Attributes };
    return [{ ...head, event, lines: [...lines, ...(detail ? [detail] : [])] }];
  });
  return <Entries entries={entries.filter(isMatch).reverse()} notes={value.notes} />;
}

function Entries({ entries, notes }: { entries: Entry[]; notes: Note[] }) {
  const brief = (lines: string[]) =>
    lines.length > MOST_LINES + 1 && !parameter("q")
      ? [...lines.slice(0, MOST_LINES), `and ${counted(lines.length - MOST_LINES, "more field")}`]
      : lines;
  return (
    <section aria-label="Activity">
      {entries.length === 0 ? (
        <Empty
          text={
            parameter("q")
              ? "Nothing in this period matches the filter."
              : "Nothing has happened in this period."
          }
        />
      ) : (
        <ol class="panel activity">
          {entries.slice(0, MOST_ENTRIES).map(({ key, at, event, author, lines }) => (
            <li key={key} tabIndex={-1} data-item>
              <time class="muted">{time(at, true)}</time>
              <EventText event={event} lines={brief(lines)} />
              <span class="muted">{author}</span>
            </li>
          ))}
        </ol>
      )}
      {entries.length > MOST_ENTRIES && (
        <p class="note">Showing the newest {MOST_ENTRIES}. Use the filter to find older ones.</p>
      )}
      <Notes notes={notes} />
    </section>
  );
}
