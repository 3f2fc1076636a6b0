// What a browser without a login sees, and the acceptance of an invitation.

import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { Command, FoldedCommands } from "../components/command";
import { adoptLogin, dropInvitation, invitation, isTeam, mask } from "../connection/socket";
import { download } from "../download";
import { drafts } from "../state/stacks";

export function Login() {
  if (invitation.value) return <Invitation token={invitation.value} />;
  return isTeam ? <TeamLogin /> : <LocalLogin />;
}

function Frame({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <main class="login">
      <p class="product">
        <img src="/assets/icon.svg" alt="" />
        swarmd
      </p>
      <h1>{title}</h1>
      {children}
      {[...drafts.value].map(([stack, { text }]) => (
        <p key={stack} class="panel">
          Your edits of {stack ? `stack ${stack}` : "a new stack"} return when you log in again. Keep this tab
          open. <button onClick={() => download(`${stack || "compose"}.yaml`, [text])}>Download</button>
        </p>
      ))}
    </main>
  );
}

function LocalLogin() {
  return (
    <Frame title="You need a new link">
      <p>
        A link works once, for a few minutes, and its login ends when the command or its tunnel stops. Press
        Enter in the terminal where this command runs, or start it again:
      </p>
      <Command text="swarmctl ui" />
    </Frame>
  );
}

function beginSso(): void {
  const path = `/login/sso?next=${encodeURIComponent(location.pathname + location.search)}`;
  // Drafts exist only in this tab, which notices a login in another one.
  if (drafts.peek().size > 0) open(path, "_blank", "noopener");
  else location.assign(path);
}

function TeamLogin() {
  const hasSso = useSignal<boolean | undefined>(undefined);
  useEffect(() => {
    void fetch("/login/methods")
      .then((response) => response.json() as Promise<{ hasSso: boolean }>)
      .catch(() => ({ hasSso: false }))
      .then((methods) => (hasSso.value = methods.hasSso));
  }, [hasSso]);
  return (
    <Frame title={`Log in to ${location.hostname}`}>
      {hasSso.value === true && (
        <>
          <p>
            <button class="primary" onClick={beginSso}>
              Log in with single sign-on
            </button>
          </p>
          <p>If you have an invitation, open its link in this browser.</p>
        </>
      )}
      {hasSso.value === false && (
        <>
          <p>Ask an admin for an invitation, and open its link in this browser. There are no passwords.</p>
          <FoldedCommands lines={["swarmctl ui invite NAME --role viewer"]} />
        </>
      )}
    </Frame>
  );
}

/** Sends a request that changes the cookie. Returns whether it has, and the server's message. */
async function post(path: string, body: string): Promise<{ isDone: boolean; message: string }> {
  try {
    // With the page's own policy, some browsers would not send the origin.
    const response = await fetch(path, { method: "POST", body, referrerPolicy: "same-origin" });
    return { isDone: response.ok, message: await response.text() };
  } catch {
    return { isDone: false, message: "Cannot reach the server. Try again." };
  }
}

/** Waits for a click, because mail scanners and chat previews open links too. */
function Invitation({ token }: { token: string }) {
  const [error, isBusy] = [useSignal(""), useSignal(false)];
  const accept = async () => {
    isBusy.value = true;
    const { isDone, message } = await post("/login/invitation", token);
    [error.value, isBusy.value] = [isDone ? "" : message, false];
    if (isDone) adoptLogin(message);
  };
  return (
    <Frame title={`You are invited to ${location.hostname}`}>
      <p>This link logs in one browser for 30 days. Accept it in the browser that you want to use.</p>
      <p>
        <button class="primary" disabled={isBusy.value} onClick={() => void accept()}>
          Accept invitation
        </button>
      </p>
      {error.value && (
        <>
          <p class="refusal" role="alert">
            {error.value}
          </p>
          <p>
            Ask an admin for a new link. <button onClick={dropInvitation}>Continue without it</button>
          </p>
        </>
      )}
    </Frame>
  );
}

export function LogOut() {
  const logOut = async () => {
    if (!confirm("Log out? If you were invited, you will need a new invitation.")) return;
    const { isDone, message } = await post("/login/end", mask());
    if (message) alert(message);
    if (isDone) location.reload();
  };
  return (
    <button class="plain" onClick={() => void logOut()}>
      Log out
    </button>
  );
}
