// What a browser without a login sees, and the acceptance of an invitation.

import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { Command } from "../components/command";
import { invitation, isTeam } from "../connection/socket";

export function Login() {
  if (invitation.value) return <Invitation token={invitation.value} />;
  return isTeam ? <TeamLogin /> : <LocalLogin />;
}

function LocalLogin() {
  return (
    <main class="login">
      <h1>You need a new link</h1>
      <p>
        A link works once, for a few minutes, and its login ends when the command or its tunnel stops. Press
        Enter in the terminal where this command runs, or start it again:
      </p>
      <Command text="swarmctl ui" />
    </main>
  );
}

function TeamLogin() {
  const hasSso = useSignal<boolean | undefined>(undefined);
  useEffect(() => {
    void fetch("/login/methods")
      .then((response) => response.json() as Promise<{ hasSso: boolean }>)
      .catch(() => ({ hasSso: false }))
      .then((methods) => (hasSso.value = methods.hasSso));
  }, [hasSso]);
  const begin = () =>
    location.assign(`/login/sso?next=${encodeURIComponent(location.pathname + location.search)}`);
  return (
    <main class="login">
      <h1>Log in to {location.hostname}</h1>
      {hasSso.value === true && (
        <>
          <p>
            <button class="primary" onClick={begin}>
              Log in with single sign-on
            </button>
          </p>
          <p>If you have an invitation, open its link in this browser.</p>
        </>
      )}
      {hasSso.value === false && (
        <>
          <p>Ask an admin for an invitation, and open its link in this browser. This command creates one:</p>
          <Command text="swarmctl ui invite NAME --role viewer" />
        </>
      )}
    </main>
  );
}

/** Sends a request that changes the cookie, and loads the page again. Returns the reason if it fails. */
async function post(path: string, body = ""): Promise<string> {
  try {
    // With the page's own policy, some browsers would not send the origin.
    const response = await fetch(path, { method: "POST", body, referrerPolicy: "same-origin" });
    if (!response.ok) return await response.text();
  } catch {
    return "Cannot reach the server. Try again.";
  }
  location.reload();
  return "";
}

/** Waits for a click, because mail scanners and chat previews open links too. */
function Invitation({ token }: { token: string }) {
  const [error, isBusy] = [useSignal(""), useSignal(false)];
  const accept = async () => {
    isBusy.value = true;
    error.value = await post("/login/invitation", token);
    isBusy.value = error.value === "";
  };
  return (
    <main class="login">
      <h1>You are invited to {location.hostname}</h1>
      <p>This link logs in one browser for 30 days. Accept it in the browser that you want to use.</p>
      <p>
        <button class="primary" disabled={isBusy.value} onClick={() => void accept()}>
          Accept invitation
        </button>
      </p>
      {error.value && (
        <p role="alert">
          {error.value} <button onClick={() => (invitation.value = "")}>Continue without it</button>
        </p>
      )}
    </main>
  );
}

export function LogOut() {
  const logOut = async () => {
    if (!confirm("Log out? If you were invited, you will need a new invitation.")) return;
    const error = await post("/login/end");
    if (error) alert(error);
  };
  return <button onClick={() => void logOut()}>Log out</button>;
}
