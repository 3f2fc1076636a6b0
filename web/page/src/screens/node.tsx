// One node: its actions, and the consequences of its loss.

import type { ComponentChildren } from "preact";
import { ActionButtons } from "../components/action-buttons";
import { Empty, LinkButton } from "../components/empty";
import { NodeCard } from "../components/node-card";
import { Steps } from "../components/plan";
import { ProblemCard } from "../components/problem";
import { Prose } from "../components/prose";
import { ServiceLinks } from "../components/service-links";
import { control, unary } from "../connection/api";
import { dryRun, permitted } from "../connection/commands";
import { usePolled } from "../connection/polling";
import { groupBy, sentence } from "../format";
import { LossEffect_Kind as Kind, LossEffect_Severity as Severity, type LossEffect } from "../gen/control_pb";
import { Availability } from "../gen/specs_pb";
import { drainCommand, nodeActions } from "../state/actions";
import { nodes, type NodeView } from "../state/cluster";
import { problemById } from "../state/problems";
import { isLive } from "../state/store";
import { MINUTE_MS, useHistory, useMachines } from "../state/usage";

export function Node({ reference }: { reference: string }) {
  const view = nodes.value.find((view) => view.reference === reference || view.id === reference);
  return view ? (
    <Page key={view.id} view={view} />
  ) : (
    <Empty text={`There is no node ${reference}.`}>
      <LinkButton href="/nodes" label="Show all nodes" />
    </Empty>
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

const TONES = { [Severity.HARMLESS]: "", [Severity.WARNING]: "warning", [Severity.FAILURE]: "failure" };

function Loss({ view }: { view: NodeView }) {
  // A change of the node's tasks changes the answer.
  const key = [isLive.value, ...view.cells.map(({ task, look }) => task.id + look)].join();
  const { value, error } = usePolled(key, 15_000, (abort) =>
    unary(control.previewNodeLoss, { reference: view.id }, { abort }),
  );
  const of = (kind: Kind) =>
    value?.effects.filter((one) => one.kind === kind).sort((a, b) => b.severity - a.severity) ?? [];
  return (
    <section aria-label="If this host is lost">
      <h2>If this host is lost</h2>
      {error !== undefined || !value ? (
        <p class="panel note">{error ?? "Planning…"}</p>
      ) : (
        <dl class="panel consequences">
          {of(Kind.MANAGERS).map((effect) => (
            <Effect key={effect.text} effect={effect} kind="Managers" />
          ))}
          {of(Kind.ADDRESS).map((effect) => (
            <Effect key={effect.name} effect={effect} kind="Address">
              {effect.name}
            </Effect>
          ))}
          {of(Kind.SERVICE).length === 0 && <Effect effect={harmless("no task runs here")} kind="Services" />}
          {[...groupBy(of(Kind.SERVICE), (one) => one.text)].map(([text, all]) => (
            <Effect
              key={text}
              effect={all[0] ?? harmless(text)}
              kind={all.length > 1 ? "Each of" : "Service"}
            >
              <ServiceLinks most={50} names={all.map((one) => one.name)} />
            </Effect>
          ))}
          {of(Kind.VOLUME).length === 0 && (
            <Effect effect={harmless("no volume has its newest data here")} kind="Volumes" />
          )}
          {of(Kind.VOLUME).map((effect) => (
            <Effect key={effect.name} effect={effect} kind="Volume">
              <a href={`/data?q=${encodeURIComponent(effect.name)}`}>{effect.name}</a>
            </Effect>
          ))}
        </dl>
      )}
    </section>
  );
}

const harmless = (text: string) => ({ severity: Severity.HARMLESS, text });

interface EffectProps {
  effect: Pick<LossEffect, "severity" | "text">;
  kind: string;
  /** Its subjects. Only they have the color of the severity. */
  children?: ComponentChildren;
}

function Effect({ effect: { severity, text }, kind, children }: EffectProps) {
  return (
    <div>
      <dt>
        {children && <span class="muted">{kind} </span>}
        <span class={`name ${TONES[severity]}`}>{children ?? kind}</span>
      </dt>{" "}
      <dd>
        <Prose text={children ? text : sentence(text)} />
      </dd>
    </div>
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
