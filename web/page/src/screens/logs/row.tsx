// A line of a log, and the lines around a hit.

import { useEffect, useRef, useState } from "preact/hooks";
import { slotName } from "../../components/cells";
import { Dialog } from "../../components/dialog";
import { Refusal } from "../../components/field";
import { messageOf } from "../../connection/polling";
import { time } from "../../format";
import { nameOfNode, services } from "../../state/cluster";
import { linesAround } from "../../state/log-reads";
import type { Line } from "../../state/logs";
import { objects } from "../../state/store";

interface RowProps {
  line: Line;
  grep: string;
  /** The log has several services. */
  isMerged?: boolean;
  isChosen?: boolean;
  onContext?: (line: Line) => void;
}

export function Row({ line, grep, isMerged, isChosen, onContext }: RowProps) {
  const task = objects.peek()?.tasks.get(line.taskId);
  const service = isMerged && services.peek().find((view) => view.id === task?.serviceId)?.shortName;
  const slot = task?.slot ? `${service ? "." : "#"}${task.slot}` : "";
  // The group keeps the hits, in their own letter case, as every second part.
  const parts = grep
    ? line.text.split(new RegExp(`(${grep.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&")})`, "iu"))
    : [line.text];
  return (
    <div class={line.isError ? "line stderr" : "line"} aria-current={isChosen ? "true" : undefined}>
      <time>{time(line.atNs / 1_000_000n, true)}</time>
      <span class="source" title={`Task ${line.taskId}`}>
        {`${service || ""}${slot} ${nameOfNode(line.nodeId)}`.trim()}
      </span>
      <span class="text">
        {parts.map((part, at) => (at % 2 === 1 ? <mark key={at}>{part}</mark> : part))}
      </span>
      {onContext && <button onClick={() => onContext(line)}>Context</button>}
    </div>
  );
}

export function Context({ hit, grep, onClose }: { hit: Line; grep: string; onClose: () => void }) {
  const [lines, setLines] = useState<Line[]>();
  const [error, setError] = useState("");
  const list = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const controller = new AbortController();
    linesAround(hit, controller.signal).then(setLines, (error: unknown) => setError(messageOf(error)));
    return () => controller.abort();
  }, [hit]);
  useEffect(
    () => list.current?.querySelector("[aria-current]")?.scrollIntoView({ block: "center" }),
    [lines],
  );
  const task = objects.peek()?.tasks.get(hit.taskId);
  const chosen = lines?.find(({ atNs, text }) => atNs === hit.atNs && text === hit.text);
  return (
    <Dialog kind="context" label="Context" onClose={onClose}>
      <header class="heading">
        <h2>{task ? `${task.serviceAnnotations?.name ?? ""}.${slotName(task)}` : "Context"}</h2>
        <button onClick={onClose}>Close</button>
      </header>
      <div ref={list} class="lines" tabIndex={0}>
        {error && <Refusal text={error} />}
        {!lines && !error && <p class="note">Loading…</p>}
        {lines && !chosen && <p class="note">The node no longer has this line.</p>}
        {lines?.map((line) => (
          <Row key={line.number} line={line} grep={grep} isChosen={line === chosen} />
        ))}
      </div>
    </Dialog>
  );
}
