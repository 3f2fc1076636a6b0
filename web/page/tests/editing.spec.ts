// Stacks in the editor, daily edits and logs. The stack `wiki` lasts from the first test to the last.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { expect, type Page } from "@playwright/test";
import { apply, button, create, heading, screenshots, sheet, swarmctl, test, Ui, variable } from "./fixtures";

const QUICK = "update_config: {monitor: 1ms, parallelism: 0}";
const WIKI = `
services:
  app:
    image: demo:1
    command: [sh, -c, 'busybox seq 200; echo "Payment FAILED $$MODE"; busybox seq 201 210; exec sleep 1000']
    environment: {MODE: first, OLD: "1"}
    secrets: [key]
    configs: [site]
    stop_signal: KILL
    deploy: {replicas: 2, ${QUICK}}
  cache:
    image: demo:1
    command: [sh, -c, 'echo cache failed; exec sleep 1000']
    volumes: ["pages:/pages"]
    stop_signal: KILL
    deploy: {${QUICK}}
secrets: {key: {file: key}}
configs: {site: {content: one}}
volumes: {pages: {x-snapshots: true}}
`;

function deploy(text: string): void {
  const directory = variable("SWARM_CONFIG_DIR");
  writeFileSync(`${directory}/key`, "first-password");
  writeFileSync(`${directory}/wiki.yaml`, text);
  swarmctl(`stack deploy --resolve-image never -c ${directory}/wiki.yaml wiki`);
}

const editor = (page: Page) => page.getByRole("textbox", { name: "Stack file" });
const problems = (page: Page) =>
  page.getByRole("list", { name: "Problems of the file" }).getByRole("listitem");
const setting = (path: string) =>
  swarmctl("service inspect wiki_app --format", `{{json .Spec.${path}}}`).trim();
const variables = () => JSON.parse(setting("TaskTemplate.ContainerSpec.Env")) as string[];

async function paste(page: Page, text: string): Promise<void> {
  await editor(page).click();
  await page.keyboard.press("Control+a");
  await editor(page).evaluate((element, pasted) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", pasted);
    element.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
  }, text);
}

async function typeAfter(page: Page, line: string, text: string): Promise<void> {
  await editor(page).locator(".cm-line", { hasText: line }).click();
  await page.keyboard.press("End");
  await page.keyboard.type(text);
}

async function downloaded(page: Page): Promise<string> {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Download").click()]);
  return readFileSync(await file.path(), "utf8");
}

test("a stack of the command line is edited, unless another deploy came first", async ({ page, ui }) => {
  deploy(WIKI);
  const requests: string[] = [];
  page.on("request", (request) => requests.push(request.url()));
  await page.goto(await ui.link());
  await page.getByRole("link", { name: "Stacks" }).click();
  await expect(page.locator("a.row")).toHaveText([/^wiki.*2 services.*Deploy 1 has succeeded/]);
  await screenshots(page, "stacks");
  await page.locator("a.row").click();
  await expect(page.locator("a.row .name")).toHaveText(["app", "cache"]);
  await expect(page.getByRole("group", { name: "Last deploy" })).toContainText("Deploy 1 has succeeded");
  await screenshots(page, "stack");
  expect(requests.join()).not.toMatch(/editor|terminal/);
  await page.getByRole("link", { name: "File" }).click();
  // The digit and the letter are shortcuts outside of the editor.
  await typeAfter(page, "MODE: first", "-2l");
  expect(await downloaded(page)).toBe(swarmctl("stack export wiki").replace("first", "first-2l"));
  await screenshots(page, "editor");

  deploy(WIKI.replace('OLD: "1"', 'OLD: "2"'));
  await expect(page.getByRole("alert")).toContainText("The stack has changed since you began to edit");
  await button(page, "Preview and deploy").click();
  await expect(sheet(page).getByRole("alert")).toContainText("stack wiki has changed since");
  await expect(button(sheet(page), "Apply")).toBeDisabled();
  await page.keyboard.press("Escape");
  await button(page, "Discard edits").click();
  await expect(editor(page)).toContainText('OLD: "2"');

  await typeAfter(page, "MODE: first", "-edited");
  await button(page, "Preview and deploy").click();
  await expect(sheet(page).getByRole("region")).toHaveText(
    "Service wiki_app environment.MODE first → first-edited",
  );
  await expect(sheet(page).locator(".steps")).toContainText("start wiki_app.1");
  await screenshots(page, "deploy");
  await apply(page);
  expect(variables()).toEqual(["MODE=first-edited", "OLD=2"]);
  await page.keyboard.press("Escape");
  await expect(button(page, "Discard edits")).toHaveCount(0);
  await expect(editor(page)).toContainText("first-edited");
});

test("the merged logs are searched in any case, by task, with context and as a file", async ({
  page,
  ui,
}) => {
  await page.goto(await ui.link("/stacks/wiki/logs?q=fAiLeD"));
  const lines = page.getByRole("log").locator(".line");
  await expect(lines.filter({ hasText: "cache failed" }).locator(".source")).toHaveText(/^cache\.1 [mw]1$/);
  await expect(lines.filter({ hasText: "first-edited" }).locator("mark")).toHaveText(["FAILED", "FAILED"]);
  await screenshots(page, "merged");
  expect(swarmctl("stack logs --raw -i --grep CACHE wiki")).toBe("cache failed\n");
  const task = swarmctl("service ps -q --no-trunc -f desired-state=running wiki_app").split("\n")[0] ?? "";
  await page.getByRole("combobox", { name: "Task" }).selectOption(task);
  await expect(lines.locator(".text")).toHaveText(["Payment FAILED first-edited"]);
  await button(page, "Context").click();
  const around = page.getByRole("dialog").locator(".line .text");
  await expect(around).toHaveCount(61);
  await expect(around.first()).toHaveText("151");
  await expect(around.last()).toHaveText("210");
  await screenshots(page, "context");
  await page.keyboard.press("Escape");
  expect(await downloaded(page)).toMatch(/^\S+Z wiki_app\.\d\.\w+@[mw]1 \| Payment FAILED first-edited\n$/);
});

test("variables, limits and labels are edited, and a secret is rotated", async ({ page, ui }) => {
  const done = async () => {
    await apply(page);
    await page.keyboard.press("Escape");
  };
  await page.goto(await ui.link("/services/wiki_app/settings"));
  await button(page, "Edit variables").click();
  await expect(button(sheet(page), "Apply")).toBeDisabled();
  await button(sheet(page), "Remove OLD").click();
  await sheet(page).getByLabel("Value of MODE").fill("two\nlines $HOME");
  await button(sheet(page), "Add a variable").click();
  await sheet(page).getByLabel("Variable 2").fill("PATH_TO");
  await expect(sheet(page).locator(".command code")).toHaveText(
    "swarmctl service update --env-rm OLD --env-stdin wiki_app",
  );
  await expect(sheet(page).getByRole("region")).toContainText("environment.PATH_TO");
  await screenshots(page, "variables");
  await done();
  expect(variables()).toEqual(["MODE=two\nlines $HOME", "PATH_TO="]);

  await button(page, "Edit limits").click();
  await sheet(page).getByLabel("Reserved memory").fill("8M");
  await expect(sheet(page).getByRole("region")).toContainText("reservations.memory 8m");
  await screenshots(page, "limits");
  await done();
  expect(setting("TaskTemplate.Resources.Reservations.MemoryBytes")).toBe(String(8 << 20));

  swarmctl("node update --label-add rack=1 m1");
  await page.goto(await ui.link("/nodes/m1"));
  await button(page, "Edit labels").click();
  await sheet(page).getByLabel("Label 1").fill("zone");
  await sheet(page).getByLabel("Value of zone").fill("a b");
  await done();
  expect(swarmctl("node inspect m1 --format", "{{json .Spec.Labels}}")).toBe('{"zone":"a b"}\n');

  await page.goto(await ui.link("/data?q=wiki"));
  await expect(page.getByRole("row", { name: "wiki_pages" })).toBeVisible();
  await screenshots(page, "data");
  await button(page.getByRole("row", { name: "wiki_key" }), "Rotate").click();
  await sheet(page).getByLabel("Value").fill("sécond-password\n");
  await expect(sheet(page).getByRole("region")).toContainText("secrets.wiki_key version 1 → version 2");
  await expect(sheet(page).locator(".command code")).toHaveText("swarmctl secret update wiki_key -");
  await screenshots(page, "rotate");
  await done();
  expect(swarmctl("exec wiki_app cat /run/secrets/key")).toBe("sécond-password");

  // Larger than a message of the socket, and not a text.
  const buffer = Buffer.from(Array.from({ length: 200_000 }, (_, at) => at % 251));
  await button(page.getByRole("row", { name: "wiki_site" }), "Edit").click();
  await expect(sheet(page).getByLabel("Content")).toHaveValue("one");
  await page.keyboard.press("Escape");
  await button(page, "New config").click();
  await sheet(page).getByLabel("Name").fill("wiki_blob");
  await sheet(page).getByLabel("Choose a file").setInputFiles({ name: "blob", mimeType: "", buffer });
  await done();
  const stored = JSON.parse(swarmctl("config inspect wiki_blob")) as [{ Spec: { Data: string } }];
  expect(stored[0].Spec.Data === buffer.toString("base64")).toBe(true);

  await button(page.getByRole("row", { name: "wiki_pages" }), "Snapshot").click();
  await done();
  expect(swarmctl("volume history wiki_pages --format {{.Kind}}")).toContain("requested");
});

test("a service outside of stacks becomes a stack after its removal", async ({ page, ui }) => {
  create("--name single --replicas 0 --env KEPT=1 demo:1");
  await page.goto(await ui.link("/services/single/settings"));
  await button(page, "Export as a stack file").click();
  await expect(editor(page)).toContainText("KEPT");
  await page.goBack();
  await button(page, "Remove").click();
  await sheet(page).getByLabel("to confirm").fill("single");
  await apply(page);
  await page.keyboard.press("Escape");
  await page.getByRole("link", { name: "Services", exact: true }).click();
  await page.getByRole("link", { name: "New stack" }).click();
  await page.getByLabel("Name of the stack").fill("moved");
  await button(page, "Preview and deploy").click();
  await apply(page);
  expect(swarmctl("service inspect moved_single")).toContain("KEPT=1");
});

test("a pasted file gets its variables, its files, and a volume for its data", async ({ page, ui }) => {
  const lines = [
    "image: demo:${TAG:-1}",
    "command: /start.sh",
    "env_file: [stack.env, conf/app.env]",
    "environment: {URL: 'db://${DB_USER}:${DB_PASSWORD}@db'}",
    "volumes: ['./data:/data', './start.sh:/start.sh']",
    "secrets: [key]",
    "stop_signal: KILL",
    `deploy: {${QUICK}}`,
  ];
  const directory = `${variable("SWARM_CONFIG_DIR")}/project`;
  mkdirSync(`${directory}/conf`, { recursive: true });
  writeFileSync(`${directory}/conf/app.env`, Buffer.from("\ufeffMODE=café\r\n", "utf16le"));
  writeFileSync(`${directory}/key.txt`, "k3y");
  await page.goto(await ui.link("/stacks?new"));
  await page.getByLabel("Name of the stack").fill("forum");
  await paste(page, `services:\n  web:\n    ${lines.join("\n    ")}\nsecrets: {key: {file: ./key.txt}}\n`);
  const path = (name: string) => page.getByRole("group", { name, exact: true });
  await expect(page.getByLabel("TAG")).toHaveAttribute("placeholder", "Default: 1");
  await expect(path("stack.env")).toContainText("Missing");
  await screenshots(page, "needs");

  await page.getByLabel("Text of .env").fill("DB_USER=ann\nDB_PASSWORD=old");
  await expect(page.getByLabel("DB_USER", { exact: true })).toHaveAttribute("placeholder", "From .env");
  await page.getByLabel("DB_PASSWORD", { exact: true }).fill("p$a'ss");
  await button(path("data"), "Use a volume").click();
  const buffer = Buffer.from("#!/bin/sh\necho started >/data/log; exec sleep 1000\n");
  await path("start.sh").getByLabel("Add the file").setInputFiles({ name: "other.sh", mimeType: "", buffer });
  await page.getByLabel("Find them in a folder").setInputFiles(directory);
  await expect(path("key.txt")).toContainText("1 file, 3 B");
  await expect(problems(page)).toHaveCount(0);
  await screenshots(page, "added");
  await button(page, "Preview and deploy").click();
  await expect(sheet(page)).toContainText("Volume forum_data is created");
  await screenshots(page, "first-deploy");
  await apply(page);
  const script = 'echo "$URL $DB_PASSWORD $MODE" $(cat /run/secrets/key /data/log)';
  expect(swarmctl("exec forum_web -- sh -c", script)).toBe("db://ann:p$a'ss@db p$a'ss café k3ystarted\n");

  // The export needs none of them again.
  await page.keyboard.press("Escape");
  await page.getByRole("link", { name: "File" }).click();
  await button(page, "Preview and deploy").click();
  await expect(sheet(page)).toContainText("No task would start or stop");
  swarmctl("stack rm forum");
});

test("a pasted file shows its errors at their lines, and reads nothing of the server", async ({ page }) => {
  const [operator, viewer] = [
    Ui.of("nora", "--role operator --stack notes --stack wiki"),
    Ui.of("val", "--role viewer"),
  ];
  const file = (line: string) =>
    `services:\r\n  web:\r\n    image: demo:1\r\n    ${line}\r\n    stop_signal: KILL\r\n    deploy: {${QUICK}}\r\n`;
  try {
    await page.goto(await operator.link("/services"));
    await page.getByRole("link", { name: "New stack" }).click();
    await screenshots(page, "new");
    await page.getByLabel("Name of the stack").fill("notes");
    for (const [line, error] of [
      ["env_file: /etc/passwd", "read /etc/passwd: add this file"],
      ["environment: {A: '${HOME:?none here}'}", "none here"],
    ] as const) {
      await paste(page, file(line));
      await expect(problems(page)).toContainText([error]);
      await button(page, "Preview and deploy").click();
      await expect(sheet(page).getByRole("alert")).toContainText(new RegExp(`Line 4: .*${error}`));
      await expect(button(sheet(page), "Apply")).toBeDisabled();
      await page.keyboard.press("Escape");
    }
    await paste(page, file("hostnam: notes"));
    await expect(problems(page)).toHaveText([/^Line 4 .*did you mean hostname/]);
    await expect(problems(page).locator("code")).toHaveText(["hostnam", "hostname"]);
    await expect(editor(page).locator(".cm-lintRange-error")).toContainText(["hostnam"]);
    await screenshots(page, "broken");
    await button(page, "Line 4").click();
    await page.keyboard.press("Control+ArrowRight");
    await page.keyboard.type("e");
    await expect(problems(page)).toHaveCount(0);

    await page.getByLabel("Name of the stack").fill("wiki");
    await button(page, "Preview and deploy").click();
    await expect(sheet(page).getByRole("alert")).toContainText("stack wiki already exists");
    await page.keyboard.press("Escape");
    await page.getByLabel("Name of the stack").fill("notes");
    await button(page, "Preview and deploy").click();
    await expect(sheet(page)).toContainText("Service notes_web is created");
    await apply(page);
    await page.keyboard.press("Escape");
    await expect(heading(page)).toHaveText("Stack notes");
    expect(swarmctl("exec notes_web cat /etc/hostname").trim()).toBe("notes");

    await button(page, "Remove").click();
    await expect(sheet(page)).toContainText("Service notes_web is removed");
    await sheet(page).getByLabel("to confirm").fill("notes");
    await apply(page);
    expect(swarmctl("stack ls")).not.toContain("notes");

    await page.goto(await viewer.link("/stacks/wiki/file"));
    await expect(editor(page)).toContainText("a viewer has exported this file");
    await expect(page.locator("main button")).toHaveText(["Download"]);
  } finally {
    operator.process.kill();
    viewer.process.kill();
  }
  swarmctl("stack rm wiki");
});
