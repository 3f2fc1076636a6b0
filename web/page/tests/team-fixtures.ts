// For the tests of the interface at a domain.

import { execFileSync, fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { expect, test as base, type Page } from "@playwright/test";
import { launchOptions } from "../playwright.config";
import { button, swarmctl, variable } from "./fixtures";

export const SITE = "https://ops.example.com";
export const address = (node: string) => swarmctl(`node inspect ${node} --format {{.Status.Addr}}`).trim();

export const test = base.extend<{ visitor: () => Promise<Page> }>({
  // All names lead to the worker, whose proxy has to reach the managers.
  launchOptions: [
    // eslint-disable-next-line no-empty-pattern
    async ({}, use) => {
      const rule = `--host-resolver-rules=MAP *.example.com ${address("w1")}`;
      await use({ ...launchOptions, args: [...launchOptions.args, rule] });
    },
    { scope: "worker" },
  ],
  /** Returns a page in a browser profile of its own. None may have an exception, or violate its policy. */
  visitor: async ({ browser }, use) => {
    const errors: string[] = [];
    await use(async () => {
      const context = await browser.newContext({ ignoreHTTPSErrors: true });
      context.on("weberror", (error) => errors.push(error.error().message));
      context.on("console", (message) => {
        if (
          message.type() === "error" &&
          !/^(WebSocket connection|Failed to load resource)/.test(message.text())
        )
          errors.push(message.text());
      });
      return context.newPage();
    });
    await Promise.all(browser.contexts().map((context) => context.close()));
    expect(errors).toEqual([]);
  },
});

export const isLive = (page: Page) => expect(page.locator(".bar .status")).toHaveText("live");

export async function accept(page: Page, link: string): Promise<Page> {
  await page.goto(link);
  await button(page, "Accept invitation").click();
  await isLive(page);
  return page;
}

export const invite = (line: string) => swarmctl(`ui invite ${line}`).trim();

/** Runs a command as a changed page would. Returns the server's output, or the code with which it closes the socket. */
export function send(page: Page, line: string): Promise<string> {
  return page.evaluate(
    ([site, words]) => {
      const socket = new WebSocket(`${site.replace("https", "wss")}/socket`);
      socket.binaryType = "arraybuffer";
      socket.onopen = () => {
        socket.send(JSON.stringify({ mask: localStorage.getItem("swarmd-mask") }));
        const request = `\0\0\0\0\x01{"method":"swarmctl/Run"}\n${JSON.stringify({ words })}`;
        socket.send(new TextEncoder().encode(request));
      };
      let output = "";
      return new Promise<string>((resolve) => {
        socket.onclose = ({ code }) => resolve(`closed ${code}`);
        socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => {
          if (typeof data === "string") return;
          output += new TextDecoder().decode(data.slice(5));
          if (new Uint8Array(data)[0] === 2) resolve(output);
        };
      });
    },
    [SITE, line.split(" ")] as const,
  );
}

/** Returns the records of the audit log that a user of the interface has caused, and that have this text. */
export const audited = (user: string, text: string) =>
  swarmctl("events --audit --since 1h")
    .split(/\n(?=\S)/)
    .filter((record) => ["machine=web", `user=${user}`, text].every((part) => record.includes(part)));

/** Starts an identity provider on this test host. Returns it with the flags of `ui sso set` that lead to it. */
export async function startProvider(): Promise<[ChildProcess, string]> {
  const own = Object.values(networkInterfaces())
    .flat()
    .find((one) => one?.family === "IPv4" && !one.internal);
  const [host, file] = [own?.address ?? "", `${variable("SWARM_CONFIG_DIR")}/provider`];
  const request = `req -x509 -newkey rsa:2048 -nodes -subj /CN=provider -keyout ${file}.key -out ${file}.pem`;
  const extensions = `-addext subjectAltName=IP:${host} -addext basicConstraints=critical,CA:FALSE`;
  execFileSync("openssl", `${request} ${extensions}`.split(" "), { stdio: "pipe" });
  writeFileSync(`${file}.secret`, "\ufeffs3cret/+\r\n");
  const issuer = `https://${host}:9443`;
  const provider = fork("tests/provider.js", [issuer, `${file}.key`, `${file}.pem`], {
    execArgv: [],
    stdio: ["ignore", "ignore", "inherit", "ipc"],
  });
  expect((await Promise.race([once(provider, "message"), once(provider, "exit")]))[0]).toBe("listening");
  return [
    provider,
    `--issuer ${issuer} --client-id swarmd --client-secret-file ${file}.secret --ca ${file}.pem`,
  ];
}
