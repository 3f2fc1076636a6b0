// Stacks: all of them, each with its tasks and its last deploy.

import { Cells } from "../components/cells";
import { matches, Search } from "../components/controls";
import { Empty, LinkButton } from "../components/empty";
import { toneOf } from "../components/problem";
import { addressesOf } from "../components/service-list";
import { counted, groupBy } from "../format";
import { services, stackPath } from "../state/cluster";
import { problemById } from "../state/problems";
import { mayDeploy, NEW_STACK_PATH } from "../state/stacks";
import { NoServices } from "./services";
import { DeployResult, useLastDeploys } from "./stack/last-deploy";

export function Stacks() {
  const all = [...groupBy(services.value, (view) => view.stack)].filter(([stack]) => stack);
  const shown = all.filter(([stack, views]) => matches([stack, ...views.flatMap(addressesOf)]));
  const deploys = useLastDeploys("");
  return (
    <>
      <header class="heading">
        <h1>
          {shown.length < all.length && `${shown.length} of `}
          {counted(all.length, "stack")}
        </h1>
        <Search label="Filter by name or domain" />
        {mayDeploy() && <LinkButton href={NEW_STACK_PATH} label="New stack" isMain />}
      </header>
      {all.length === 0 && <NoServices noun="stacks" />}
      {all.length > 0 && shown.length === 0 && <Empty text="No stack matches the filter." />}
      {shown.length > 0 && (
        <div class="panel rows stacks">
          {shown.map(([stack, views]) => {
            const problems = views.flatMap((view) => problemById.value.get(view.id) ?? []);
            const [deploy, addresses] = [deploys.get(stack), views.flatMap(addressesOf).join(", ")];
            return (
              <a
                key={stack}
                class="row"
                href={stackPath(stack)}
                data-item
                data-logs={stackPath(stack, "logs")}
              >
                <span class={`name ${toneOf(problems.find((one) => one.isFailure) ?? problems[0])}`}>
                  {stack}
                </span>
                <Cells cells={views.flatMap((view) => view.cells)} most={12} />
                <span class="count muted">
                  {problems.length > 0
                    ? `${problems.length} of ${views.length} in trouble`
                    : counted(views.length, "service")}
                </span>
                <span class="address muted" title={addresses}>
                  {addresses}
                </span>
                <span class="deploy">{deploy && <DeployResult deploy={deploy} />}</span>
              </a>
            );
          })}
        </div>
      )}
    </>
  );
}
