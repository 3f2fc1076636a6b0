// One service: its heading and its tabs.

import { ActionButtons } from "../../components/action-buttons";
import { Cells } from "../../components/cells";
import { Empty, LinkButton } from "../../components/empty";
import { getVersions, isPermitted, nodeApi } from "../../connection/api";
import { usePolled } from "../../connection/polling";
import { sentence } from "../../format";
import { serviceActions } from "../../state/actions";
import {
  runningImages,
  servicePath,
  services,
  specImage,
  stackPath,
  summary,
  type ServiceView,
} from "../../state/cluster";
import { freshness } from "../../state/store";
import { Logs } from "../logs/logs";
import { Overview } from "./overview";
import { Settings } from "./settings";
import { Shell } from "./shell";
import { Versions } from "./versions";

const tabs = () => ["", "logs", ...(isPermitted(nodeApi.exec) ? ["shell"] : []), "versions", "settings"];

export function Service({ name, tab }: { name: string; tab: string }) {
  const view = services.value.find((view) => view.name === name);
  if (!view)
    return (
      <Empty text={`There is no service ${name}, or you have no access to it.`}>
        <LinkButton href="/services" label="Show all services" />
      </Empty>
    );
  return <Tabs key={view.id} view={view} tab={tabs().includes(tab) ? tab : ""} />;
}

function Tabs({ view, tab }: { view: ServiceView; tab: string }) {
  const { id, name, stack, service } = view;
  const images = runningImages(view);
  const versions = usePolled(`${service.specAt} ${freshness.value.state}`, 60_000, (abort) =>
    getVersions(id, abort),
  );
  return (
    <>
      <header class="service" data-logs={servicePath(name, "logs")}>
        <div class="heading">
          <h1>{name}</h1>
          <ActionButtons actions={serviceActions(view)} />
        </div>
        <p class="facts">
          <Cells cells={view.cells} />
          <span>{summary(view)}</span>
          <code class="muted">{images.join(", ")}</code>
          {!images.includes(specImage(view)) && (
            <span class="muted">
              instead of <code>{specImage(view)}</code>
            </span>
          )}
          {stack && (
            <a class="muted" href={stackPath(stack)}>
              stack {stack}
            </a>
          )}
        </p>
        <nav class="tabs" aria-label="Service">
          {tabs().map((one) => (
            <a
              key={one}
              href={servicePath(name, one)}
              aria-current={one === tab ? "page" : undefined}
              data-item
            >
              {sentence(one || "overview")}
            </a>
          ))}
        </nav>
      </header>
      {tab === "" && <Overview view={view} versions={versions.value ?? []} />}
      {tab === "logs" && <Logs name={name} views={[view]} />}
      {tab === "shell" && <Shell view={view} />}
      {tab === "versions" && <Versions name={name} versions={versions} />}
      {tab === "settings" && <Settings view={view} />}
    </>
  );
}
