// Services: all of them, by stack.

import { Choice, matches, Search } from "../components/controls";
import { Empty, LinkButton } from "../components/empty";
import { addressesOf, ServiceList } from "../components/service-list";
import { counted } from "../format";
import { parameter, setParameters } from "../router";
import { runningImages, services, specImage } from "../state/cluster";
import { problemById } from "../state/problems";
import { mayDeploy, NEW_STACK_PATH } from "../state/stacks";

export function Services() {
  const all = services.value;
  const onlyProblems = parameter("show") === "problems";
  const stack = parameter("stack");
  const shown = all
    .filter((view) => !stack || view.stack === stack)
    .filter((view) => !onlyProblems || problemById.value.has(view.id))
    .filter((view) => matches([view.name, specImage(view), ...runningImages(view), ...addressesOf(view)]));
  return (
    <>
      <header class="heading">
        <h1>
          {shown.length < all.length && `${shown.length} of `}
          {counted(all.length, "service")}
        </h1>
        {stack && (
          <button onClick={() => setParameters({ stack: "" })} title="Show all stacks">
            stack {stack} ×
          </button>
        )}
        <Choice
          label="Show"
          name="show"
          value={onlyProblems ? "problems" : ""}
          options={[
            ["", "All"],
            ["problems", "With problems"],
          ]}
        />
        <Search label="Filter by name or image" />
        {mayDeploy() && <LinkButton href={NEW_STACK_PATH} label="New stack" />}
      </header>
      {all.length === 0 && <NoServices />}
      {all.length > 0 && shown.length === 0 && <Empty text="No service matches the filter." />}
      <ServiceList services={shown} />
    </>
  );
}

export function NoServices({ noun = "services" }: { noun?: string }) {
  return (
    <Empty text={`There are no ${noun} yet. A stack is a Compose file that runs on this cluster.`}>
      {mayDeploy() && <LinkButton href={NEW_STACK_PATH} label="Deploy your first stack" isMain />}
    </Empty>
  );
}
