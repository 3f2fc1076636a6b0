// One node: its actions, and the consequences of its loss.

import { ActionButtons } from "../components/action-buttons";
import { Empty } from "../components/empty";
import { NodeCard } from "../components/node-card";
import { Steps } from "../components/plan";
import { ProblemCard } from "../components/problem";
import { ServiceLinks } from "../components/service-links";
import { control, unary } from "../connection/api";
import { dryRun, permitted } from "../connection/commands";
import { usePolled } from "../connection/polling";
import { groupBy, sentence, withLocalTimes } from "../format";
import { LossEffect_Kind as Kind, LossEffect_Severity as Severity } from "../gen/control_pb";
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
          <dt>Managers</dt>
          <dd>
            {of(Kind.MANAGERS).map(({ severity, text }) => (
              <span key={text} class={`name ${TONES[severity]}`}>
                {sentence(text)}.
              </span>
            ))}
          </dd>
          {of(Kind.ADDRESS).length > 0 && (
            <>
              <dt>Addresses</dt>
              <dd>
                {of(Kind.ADDRESS).map(({ name, severity, text }) => (
                  <p key={name}>
                    <span class={`name ${TONES[severity]}`}>{name}</span> {text}.
                  </p>
                ))}
              </dd>
            </>
          )}
          <dt>Services</dt>
          <dd>
            {of(Kind.SERVICE).length === 0 && <p>No task runs here.</p>}
            {[...groupBy(of(Kind.SERVICE), (one) => one.text)].map(([text, all]) => (
              <p key={text}>
                <ServiceLinks most={50} names={all.map((one) => one.name)} />:{" "}
                <span class={`name ${TONES[all[0]?.severity ?? Severity.HARMLESS]}`}>
                  {withLocalTimes(text)}
                </span>
              </p>
            ))}
          </dd>
          <dt>Data</dt>
          <dd>
            {of(Kind.VOLUME).length === 0 && <p>No volume has its newest data here.</p>}
            {of(Kind.VOLUME).map(({ name, severity, text }) => (
              <p key={name}>
                <a class={`name ${TONES[severity]}`} href={`/data?q=${encodeURIComponent(name)}`}>
                  {name}
                </a>{" "}
                {withLocalTimes(text)}.
              </p>
            ))}
          </dd>
        </dl>
      )}
    </section>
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
