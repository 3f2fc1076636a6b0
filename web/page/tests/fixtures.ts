import { execFileSync, spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import { createInterface } from "node:readline";
import { expect, test as base, type Locator, type Page } from "@playwright/test";

export function variable(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set: run these tests with \`cargo xtask test hosts\``);
  return value;
}

/** Runs swarmctl as the admin. `line` is split at spaces, and `rest` is not. */
export function swarmctl(line: string, ...rest: string[]): string {
  return execFileSync(variable("SWARMCTL"), [...line.split(" "), ...rest], {
    encoding: "utf8",
    stdio: "pipe",
    timeout: 60_000,
  });
}

/** A running `swarmctl ui`. */
export class Ui {
  readonly process: ChildProcessWithoutNullStreams;
  private readonly lines: AsyncIterator<string, undefined>;
  private errors = "";

  constructor(...flags: string[]) {
    this.process = spawn(variable("SWARMCTL"), [...flags, "ui"]);
    this.process.stderr.on("data", (text) => (this.errors += String(text)));
    this.lines = createInterface(this.process.stdout)[Symbol.asyncIterator]();
  }

  /** Starts it for a new user with these flags of `admin-cert`. */
  static of(user: string, flags: string): Ui {
    const file = `${variable("SWARM_CONFIG_DIR")}/${user}.pem`;
    swarmctl(`admin-cert ${user} ${flags} -o`, file);
    swarmctl(`context import ${user}`, file);
    return new Ui("--context", user);
  }

  /** Returns a link that has not been used, and presses Enter for the next one. */
  async link(path = "/"): Promise<string> {
    const { value } = await this.lines.next();
    if (!value) throw new Error(`swarmctl ui has ended: ${this.errors}`);
    this.process.stdin.write("\n");
    return value.replace("/#", `${path}#`);
  }
}

export const test = base.extend<{ ui: Ui }>({
  // eslint-disable-next-line no-empty-pattern
  ui: async ({}, use) => {
    const ui = new Ui();
    await use(ui);
    ui.process.kill();
  },
  // No test may cause an exception in the page, or a violation of its policy.
  page: async ({ page }, use) => {
    const errors: string[] = [];
    page.on("pageerror", (error) => errors.push(error.stack ?? error.message));
    page.on("console", (message) => {
      if (message.type() === "error" && !message.text().startsWith("WebSocket connection"))
        errors.push(message.text());
    });
    await use(page);
    expect(errors).toEqual([]);
  },
});

export const heading = (page: Page) => page.getByRole("heading", { level: 1 });
export const row = (page: Page, service: string) => page.locator(`a.row[href="/services/${service}"]`);
export const problem = (page: Page, name: string) => page.getByRole("article", { name: `Problem: ${name}` });

export const button = (within: Page | Locator, name: string) =>
  within.getByRole("button", { name, exact: true });
export const sheet = (page: Page) => page.locator("dialog.sheet");

export async function apply(page: Page): Promise<void> {
  await button(sheet(page), "Apply").click();
  await expect(sheet(page).getByRole("status")).toHaveText(/Applied|Failed/);
  expect(await sheet(page).innerText()).toContain("Applied.");
}

export const dev = (verb: string, host: string) =>
  swarmctl(`dev ${verb} --name ${variable("SWARM_CLUSTER")} ${host}`);
/** Without these flags, each change would be watched for five seconds. */
export const UNMONITORED = "--update-monitor 1ms --rollback-monitor 1ms";
export const create = (flags: string, ...rest: string[]) =>
  swarmctl(`service create -d --no-resolve-image ${UNMONITORED} ${flags}`, ...rest);

/** Saves the page in light, dark and narrow to the directory in `SCREENSHOTS`, if that is set. */
export async function screenshots(page: Page, name: string): Promise<void> {
  const [directory, usual] = [process.env.SCREENSHOTS, page.viewportSize()];
  if (!directory || !usual) return;
  const looks = [
    ["narrow", "light", { width: 360, height: 740 }],
    ["dark", "dark", usual],
    ["light", "light", usual],
  ] as const;
  for (const [look, colorScheme, size] of looks) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    await page.screenshot({ path: `${directory}/${name}-${look}.png`, animations: "disabled" });
  }
}
