// One stack: its last deploy, its services, their logs, and its file.

import { ActionButtons } from "../../components/action-buttons";
import { Empty, LinkButton } from "../../components/empty";
import { ProblemCard } from "../../components/problem";
import { ServiceList } from "../../components/service-list";
import { sentence } from "../../format";
import { services, stackPath } from "../../state/cluster";
import { problemById } from "../../state/problems";
import { drafts, stackActions } from "../../state/stacks";
import { Logs } from "../logs/logs";
import { StackFile } from "./file";
import { LastDeploy } from "./last-deploy";

const TABS = ["", "logs", "file"];

export function Stack({ name, tab: wanted }: { name: string; tab: string }) {
  const views = services.value.filter((view) => view.stack === name);
  const tab = TABS.includes(wanted) ? wanted : "";
  const isEdited = drafts.value.has(name);
  if (views.length === 0 && !isEdited)
    return (
      <Empty text={`There is no stack ${name}, or you have no access to it.`}>
        <LinkButton href="/stacks" label="Show all stacks" />
      </Empty>
    );
  const problems = views.flatMap((view) => problemById.value.get(view.id) ?? []);
  return (
    <>
      <header class="service" data-logs={stackPath(name, "logs")}>
        <div class="heading">
          <h1>
            <span class="muted">Stack</span> {name}
          </h1>
          <ActionButtons actions={stackActions(name)} />
        </div>
        <nav class="tabs" aria-label="Stack">
          {TABS.map((one) => (
            <a
              key={one}
              href={stackPath(name, one)}
              aria-current={one === tab ? "page" : undefined}
              data-item
            >
              {sentence(one || "services")}
              {one === "file" && isEdited && " (edited)"}
            </a>
          ))}
        </nav>
      </header>
      {tab === "" && <LastDeploy stack={name} />}
      {tab === "" && problems.map((problem, at) => <ProblemCard key={at} problem={problem} />)}
      {tab === "" && <ServiceList services={views} isOfStack />}
      {tab === "logs" && views.length > 0 && <Logs name={name} views={views} />}
      {tab === "file" && <StackFile stack={name} views={views} />}
    </>
  );
}
