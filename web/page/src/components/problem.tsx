import { usePolled } from "../connection/polling";
import { counted, duration, now, sentence } from "../format";
import type { Remedy } from "../gen/control_pb";
import { isOffered, ofRemedy } from "../state/actions";
import { servicePath } from "../state/cluster";
import { lastLines } from "../state/logs";
import type { Problem } from "../state/problems";
import { summaryOf } from "../state/remedies";
import { ActionButtons } from "./action-buttons";
import { Command } from "./command";
import { Prose } from "./prose";

/** Most reasons and remedies on a card that links to the complete one. */
const MOST_BRIEF = 2;

export const toneOf = (problem: Problem | undefined) =>
  problem ? (problem.isFailure ? "failure" : "warning") : "";

/** A problem with its reasons and remedies. `isBrief`: on a screen about more than its subject. */
export function ProblemCard({ problem, isBrief = false }: { problem: Problem; isBrief?: boolean }) {
  const { name, path, headline, since, kind } = problem;
  const most = isBrief && kind === "service" ? MOST_BRIEF : Infinity;
  const reasons = problem.reasons.slice(0, most);
  // The tasks of a service usually have the same remedies.
  const remedies = [
    ...new Map(
      problem.reasons.flatMap((reason) => reason.remedies).map((one) => [one.steps.join(), one]),
    ).values(),
  ];
  const hidden = problem.reasons.length - reasons.length + Math.max(0, remedies.length - most);
  const logs = kind === "service" ? servicePath(name, "logs") : undefined;
  return (
    <article class={`panel problem ${toneOf(problem)}`} aria-label={`Problem: ${name}`} data-logs={logs}>
      <h3>
        {path && isBrief ? (
          <a class="subject" href={path} data-item>
            {name}
          </a>
        ) : (
          <span class="subject">{name}</span>
        )}
        <span>{headline}</span>
        {since !== undefined && since > 0 && <span class="muted">for {duration(now.value - since)}</span>}
        {logs && problem.isFailure && (
          <a class="aside" href={logs}>
            Logs
          </a>
        )}
      </h3>
      {reasons.map(({ subject, text, details }, at) => (
        <div key={at} class="reason">
          <p>
            {subject && subject !== name ? (
              <>
                <span class="name">{subject}</span> <Prose text={text} />
              </>
            ) : (
              <Prose text={sentence(text)} />
            )}
          </p>
          {details.map((detail, at) => (
            <p key={at} class="muted">
              <Prose text={detail} />
            </p>
          ))}
        </div>
      ))}
      {problem.failedTaskId && <Output taskId={problem.failedTaskId} />}
      {remedies.slice(0, most).map((remedy, at) => (
        <div key={remedy.steps.join()} class="remedy">
          <span class="label">{at === 0 ? "Remedy" : "Or"}</span>
          <RemedySteps subject={name} remedy={remedy} />
        </div>
      ))}
      {hidden > 0 && (
        <a class="more" href={path}>
          Show {counted(hidden, "more detail")}
        </a>
      )}
    </article>
  );
}

/** Steps that a button runs are summarized: its sheet has their commands. */
function RemedySteps({ subject, remedy }: { subject: string; remedy: Remedy }) {
  const action = ofRemedy(subject, remedy);
  const summary = isOffered(action) && summaryOf(subject, remedy);
  const step = (text: string, at: number) =>
    remedy.commands[at]?.arguments.length ? (
      <Command key={text} text={text} />
    ) : (
      <p key={text}>
        <Prose text={sentence(text)} />
      </p>
    );
  return (
    <div>
      {summary ? (
        <div class="summary">
          <span>
            <Prose text={sentence(summary)} />
          </span>
          <ActionButtons actions={[action]} />
        </div>
      ) : (
        <>
          {remedy.steps.map(step)}
          <ActionButtons actions={[action]} />
        </>
      )}
      <p class="muted">
        Result: <Prose text={remedy.effect} />
      </p>
    </div>
  );
}

/** The last words of a program usually name the cause of its exit code. */
function Output({ taskId }: { taskId: string }) {
  const { value = [] } = usePolled(taskId, 60_000, (abort) => lastLines(taskId, abort));
  if (value.length === 0) return null;
  return (
    <code class="output" title="Last output of the task that failed">
      {value.join("\n")}
    </code>
  );
}
