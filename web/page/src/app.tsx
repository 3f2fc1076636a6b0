// The frame of every screen: the bar, the state of the connection, and the choice of the screen.

import { useEffect } from "preact/hooks";
import { Empty } from "./components/empty";
import { isPaletteOpen, Palette } from "./components/palette";
import { Sheet } from "./components/sheet";
import { closeReason, invitation, isTeam, session, socketState } from "./connection/socket";
import { sentence, time } from "./format";
import { SCREENS, url } from "./router";
import { Activity } from "./screens/activity";
import { Data } from "./screens/data";
import { Login, LogOut } from "./screens/login";
import { Node } from "./screens/node";
import { Nodes } from "./screens/nodes";
import { Now } from "./screens/now";
import { Service } from "./screens/service/service";
import { Services } from "./screens/services";
import { NewStack } from "./screens/stack/file";
import { Stack } from "./screens/stack/stack";
import { Stacks } from "./screens/stacks";
import { problems } from "./state/problems";
import { freshness, objects } from "./state/store";

const SHORTCUTS = [
  ["Ctrl-K", "find"],
  ["1–6", "screens"],
  ["j k", "move"],
  ["/", "filter"],
  ["l", "logs"],
  ["s", "shell"],
];

function segments(path: string): string[] {
  try {
    return path.split("/").filter(Boolean).map(decodeURIComponent);
  } catch {
    return [path];
  }
}

export function App() {
  const [screen = "", name, tab] = segments(url.value.pathname);
  const { title = "swarmd", user = "", rights = "", stacks = [] } = session.value ?? {};
  const count = problems.value.length;
  const current = `/${screen}`;
  const label = name ?? SCREENS.find(({ path }) => path === current)?.label ?? "Not found";
  useEffect(() => {
    document.title = `${count > 0 ? `(${count}) ` : ""}${label} · ${title}`;
  }, [count, label, title]);
  if (socketState.value === "refused" || invitation.value) return <Login />;
  const isOutdated = freshness.value.state === "outdated" || socketState.value === "closed";
  // The only screen that is of use without tasks.
  const isList = screen === "services" && name === undefined && !url.value.searchParams.has("show");
  const status = isOutdated ? "not live" : freshness.value.state === "live" ? "live" : "connecting";
  return (
    <>
      <header class="bar">
        <strong>{title}</strong>
        <nav aria-label="Screens">
          {SCREENS.map(({ path, label }) => (
            <a key={path} href={path} aria-current={path === current ? "page" : undefined}>
              {label}
            </a>
          ))}
        </nav>
        <button class="plain find" onClick={() => (isPaletteOpen.value = true)}>
          Search
        </button>
        <span class="user">
          {user && [user, rights.split(",")[0], stacks.join(", ")].filter(Boolean).join(" · ")}
        </span>
        {isTeam && <LogOut />}
        <span class={`status ${isOutdated ? "off" : ""}`}>{status}</span>
      </header>
      {isOutdated && <Banner />}
      <main class={isOutdated ? "outdated" : ""}>
        {objects.value && (freshness.value.state !== "loading" || isList) ? (
          <Screen screen={screen} name={name} tab={tab} />
        ) : (
          !isOutdated && <div class="placeholder" aria-busy="true" />
        )}
      </main>
      <Sheet />
      {isPaletteOpen.value && <Palette />}
      <footer>
        <span class="keys">
          {SHORTCUTS.map(([keys, action]) => (
            <span key={keys}>
              <kbd>{keys}</kbd> {action}
            </span>
          ))}
        </span>
        <a href="/assets/licenses.txt" target="_blank">
          Licenses
        </a>
      </footer>
    </>
  );
}

function Screen({ screen, name, tab = "" }: { screen: string; name?: string; tab?: string }) {
  if (screen === "") return <Now />;
  if (screen === "services")
    return name === undefined ? <Services /> : <Service key={name} name={name} tab={tab} />;
  if (screen === "stacks" && name !== undefined) return <Stack key={name} name={name} tab={tab} />;
  if (screen === "stacks")
    return ["new", "from"].some((key) => url.value.searchParams.has(key)) ? <NewStack /> : <Stacks />;
  if (screen === "nodes") return name === undefined ? <Nodes /> : <Node reference={name} />;
  if (screen === "data") return <Data />;
  if (screen === "activity") return <Activity />;
  return <Empty text="There is no such page." />;
}

function Banner() {
  const known = freshness.value.state === "outdated" ? freshness.value : undefined;
  const isClosed = socketState.value !== "open";
  const lost = isTeam
    ? "Cannot reach the server"
    : "Cannot reach swarmctl ui. Check that it still runs, and any SSH tunnel";
  const reason = isClosed ? closeReason.value || lost : sentence(known?.reason ?? "");
  return (
    <div class="banner" role="alert">
      <strong>
        {known?.asOf
          ? `As of ${time(known.asOf, true)}`
          : known?.lastChange
            ? `As of the last known change, at ${time(known.lastChange, true)}`
            : "No data"}
      </strong>
      <span>{reason.replace(/\.$/, "")}. Retrying…</span>
    </div>
  );
}
