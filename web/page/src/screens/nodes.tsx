// Nodes: what runs on each one, and how much room is left.

import { Choice, matches, Search } from "../components/controls";
import { Empty } from "../components/empty";
import { labelsOf, NodeCard, statusOf } from "../components/node-card";
import { ProblemCard } from "../components/problem";
import { compare, counted, groupBy } from "../format";
import { parameter } from "../router";
import { nodes, type NodeView } from "../state/cluster";
import { problemById } from "../state/problems";
import { MINUTE_MS, useHistory, useMachines } from "../state/usage";

export function Nodes() {
  const all = nodes.value;
  const [usage, machines] = [useHistory(3 * MINUTE_MS, 3), useMachines()];
  const keys = [...new Set(all.flatMap((view) => [...labelsOf(view).keys()]))].sort(compare);
  const key = keys.find((key) => key === parameter("group")) ?? "";
  // A link to w1 shows neither w10 nor w11.
  const named = all.filter((view) => view.name === parameter("q"));
  const isMatch = (view: NodeView) =>
    matches([
      view.name,
      statusOf(view),
      view.node.status?.addr ?? "",
      ...[...labelsOf(view)].map((label) => label.join("=")),
    ]);
  const shown = named.length > 0 ? named : all.filter(isMatch);
  const groupOf = (view: NodeView) =>
    labelsOf(view).has(key) ? `${key}=${labelsOf(view).get(key) ?? ""}` : key && `Without ${key}`;
  const groups = [...groupBy(shown, groupOf)].sort(
    ([a], [b]) => Number(!a.includes("=")) - Number(!b.includes("=")) || compare(a, b),
  );
  return (
    <>
      <header class="heading">
        <h1>
          {shown.length < all.length && `${shown.length} of `}
          {counted(all.length, "node")}
        </h1>
        {keys.length > 0 && (
          <Choice
            label="Group by"
            name="group"
            value={key}
            options={[["", "No groups"], ...keys.map((key): [string, string] => [key, `By ${key}`])]}
          />
        )}
        <Search label="Filter by name or label" />
      </header>
      {shown.map((view) => {
        const problem = problemById.value.get(view.id);
        return problem && <ProblemCard key={view.id} problem={problem} />;
      })}
      {shown.length === 0 && <Empty text="No node matches the filter." />}
      {groups.map(([title, views]) => (
        <section key={title}>
          {title && <h2>{title}</h2>}
          <div class="cards">
            {views.map((view) => (
              <NodeCard
                key={view.id}
                view={view}
                history={usage?.answers.get(view.id)}
                machine={machines?.get(view.id)}
              />
            ))}
          </div>
        </section>
      ))}
    </>
  );
}
