// The interface at a domain, with invited users and single sign-on. The last test takes a manager away.

import { expect } from "@playwright/test";
import { apply, button, create, dev, heading, row, screenshots, sheet, swarmctl } from "./fixtures";
import { accept, audited, invite, isLive, send, SITE, startProvider, test } from "./team-fixtures";

test.beforeAll(() => {
  const flags = "--name shop_web --label com.docker.stack.namespace=shop --domain shop.example.com";
  create(`${flags} --stop-signal KILL demo:1`);
  create("--name blog --stop-signal KILL demo:1");
  swarmctl("node update --availability drain m3");
  swarmctl("ui enable -q --domain ops.example.com");
});

test("an invited viewer only reads, and reaches the link that was shared", async ({ visitor }) => {
  const page = await visitor();
  await page.goto(`${SITE}/services/blog/versions`);
  await expect(heading(page)).toHaveText("Log in to ops.example.com");
  await screenshots(page, "login");
  expect(await send(page, "service restart blog")).toBe("closed 4001");

  const link = invite("vera --role viewer");
  const other = await page.context().newPage();
  await other.goto(link);
  await other.reload();
  await screenshots(other, "invitation");
  expect(swarmctl("ui logins --format {{.User}}:{{.Kind}}")).toBe("vera:invitation\n");
  await button(other, "Accept invitation").click();
  await isLive(page);
  await expect(heading(page)).toHaveText("blog");
  await expect(page.locator(".bar .user")).toHaveText("vera · viewer");
  await isLive(other);
  expect(other.url()).toBe(`${SITE}/`);
  await expect(button(page, "Restart")).toHaveCount(0);
  expect(await send(page, "service restart blog")).toContain("needs the operator role");
  const readable = await page.evaluate(() => document.cookie + JSON.stringify(localStorage));
  expect(readable.replace(/"swarmd-mask":"\w+"/, "")).not.toMatch(/\w{48}/);
  expect(audited("vera", "ui.login.vera")).toHaveLength(1);
  await screenshots(page, "team");

  const thief = await visitor();
  await thief.goto(link);
  await button(thief, "Accept invitation").click();
  await expect(thief.getByRole("alert")).toContainText("already used");

  other.once("dialog", (dialog) => void dialog.accept());
  await button(other, "Log out").click();
  await expect(heading(page)).toHaveText("Log in to ops.example.com");
  expect(swarmctl("ui logins -q")).toBe("");
});

test("an operator of a stack acts under their name until the login is revoked", async ({ visitor }) => {
  const page = await accept(await visitor(), invite("otto --role operator --stack shop"));
  await page.goto(`${SITE}/services`);
  await expect(row(page, "shop_web")).toBeVisible();
  await expect(page.locator("a.row")).toHaveCount(1);
  await row(page, "shop_web").click();
  await button(page, "Restart").click();
  await apply(page);
  await page.keyboard.press("Escape");
  expect(audited("otto", "shop_web")).toHaveLength(1);
  expect(await send(page, "service restart blog")).toContain("not found");
  expect(await send(page, "service update --domain-add ops.example.com/x shop_web")).toContain(
    "shares its name",
  );

  const sibling = await page.context().newPage();
  await sibling.goto("https://shop.example.com");
  expect(await send(sibling, "service scale shop_web=0")).toBe("closed 1006");

  const sleepers = () => swarmctl("top shop_web").match(/sleep 4711/g)?.length ?? 0;
  await page.getByRole("link", { name: "Shell" }).click();
  await expect(page.locator(".xterm-rows")).toContainText("#");
  await page.keyboard.type("exec sleep 4711\n");
  await expect.poll(sleepers).toBe(1);
  expect(audited("otto", "exec")).toHaveLength(1);
  swarmctl("ui revoke otto");
  await expect(heading(page)).toHaveText("Log in to ops.example.com");
  await expect.poll(sleepers).toBe(0);
});

test("a user of single sign-on gets the rights of the first matching rule", async ({ visitor }) => {
  const [provider, flags] = await startProvider();
  try {
    const rules = "--rule group=shop,role=operator,stack=shop --rule email=*@example.com,role=admin";
    expect(swarmctl(`ui sso set ${flags} ${rules}`)).toContain(`${SITE}/login/callback`);
    const [page, stranger, link] = [await visitor(), await visitor(), `${SITE}/services?q=shop`];
    for (const [one, account] of [
      [stranger, "una"],
      [page, "sam"],
    ] as const) {
      await one.goto(link);
      await screenshots(one, "sso");
      await button(one, "Log in with single sign-on").click();
      await one.getByRole("link", { name: account }).click();
    }
    await expect(stranger.locator("body")).toContainText("no rule gives sso:una access");
    await screenshots(stranger, "refused");
    await stranger.getByRole("link", { name: "Back to the login" }).click();
    await expect(heading(stranger)).toHaveText("Log in to ops.example.com");
    await isLive(page);
    expect(page.url()).toBe(link);
    await expect(page.locator(".bar .user")).toHaveText("sam@example.com · operator · shop");
    expect(await send(page, "service scale shop_web=2")).toContain('{"code":0}');
    expect(await send(page, "service restart blog")).toContain("not found");
    expect(audited("sam@example.com", "replicas: 1 → 2")).toHaveLength(1);
    expect(swarmctl("ui logins --format {{.User}}:{{.Kind}}")).toBe("sam@example.com:sso\n");
    expect(swarmctl("events --audit --since 1h") + swarmctl("ui sso show --format json")).not.toContain(
      "s3cret",
    );

    swarmctl("ui revoke sam@example.com");
    await button(page, "Log in with single sign-on").click();
    await expect(page.locator("body")).toContainText("an admin has blocked sam@example.com");
    swarmctl("ui sso unblock sam@example.com");
    swarmctl("ui sso set --rule group=staff,role=viewer");
    await page.goto(`${SITE}/login/sso`);
    await isLive(page);
    expect(await send(page, "service restart blog")).toContain("needs the operator role");
    await stranger.goto(`${SITE}/login/sso`);
    await isLive(stranger);
    swarmctl("ui revoke una@example.com");
    await expect(heading(stranger)).toHaveText("Log in to ops.example.com");
    swarmctl("ui sso rm");
    await expect(page.getByText("Ask an admin for an invitation")).toBeVisible();
  } finally {
    provider.kill();
  }
});

test("the page does not break its own service, and a draft outlasts its login", async ({ visitor }) => {
  const page = await accept(await visitor(), invite("Anna.Meier --role admin"));
  await page.goto(`${SITE}/services/swarmd-ui`);
  await button(page, "Change image").click();
  await sheet(page).getByLabel("Image").fill("demo:1");
  await expect(sheet(page).getByRole("alert")).toContainText("serves this page");
  await screenshots(page, "own-service");
  expect(await send(page, "service update --limit-memory 8m swarmd-ui")).toContain("serves this page");
  expect(await send(page, "service update --detach --image demo:1 blog")).not.toContain("HOME");

  await page.goto(`${SITE}/activity`);
  await expect(page.locator(".activity")).toContainText("swarmd-ui");
  await expect(page.locator(".activity")).not.toContainText("ui.login");
  await page.getByLabel("Show").selectOption("logins");
  await expect(page.locator(".activity li").first()).toContainText("user anna.meier logged in");
  await screenshots(page, "logins");

  await page.goto(`${SITE}/stacks?new`);
  await page.getByRole("textbox", { name: "Stack file" }).fill("services: {kept: {}}");
  swarmctl("ui revoke anna.meier");
  await expect(page.getByText("Your edits of a new stack")).toBeVisible();
  await screenshots(page, "draft");
  await accept(page, invite("anna.meier --role admin").replace("/#", "/stacks?new#"));
  await expect(page.getByRole("textbox", { name: "Stack file" })).toContainText("kept");
});

test("logins survive another CA and the loss of a manager, and end with the interface", async ({
  visitor,
}) => {
  const page = await accept(await visitor(), invite("ada --role admin"));
  await page.goto(`${SITE}/services/blog`);
  await isLive(page);
  swarmctl("ca --rotate -q");
  // The open tab gets another certificate.
  await expect(async () => {
    await page.keyboard.press("Escape");
    await button(page, "Restart").click();
    await expect(sheet(page).locator(".steps")).toContainText("start blog.1", { timeout: 3000 });
  }).toPass();
  await page.reload();
  await isLive(page);
  const requests = swarmctl("service logs --http swarmd-ui").trim().split("\n");
  const { task } = JSON.parse(requests.at(-1) ?? "") as { task: string };
  const tasks = swarmctl("service ps swarmd-ui --format {{.ID}}:{{.Node}}").trim().split("\n");
  const serves = ([id = ""]: string[]) =>
    swarmctl("task inspect", id).includes(`"${task.split(":")[0] ?? ""}/`);
  const [, lost = ""] = tasks.map((line) => line.split(":")).find(serves) ?? [];
  process.env.SWARM_HOST = process.env.SWARM_HOST?.replace("m1.sock", lost === "m1" ? "m2.sock" : "m1.sock");
  dev("kill", lost);
  await expect(page.locator(".bar .status")).toHaveText("not live");
  await isLive(page);
  expect(await send(page, "service update --detach --limit-memory 64m blog")).toContain('{"code":0}');
  swarmctl("ui disable");
  await expect(page.locator(".bar .status", { hasText: /^live/ })).toHaveCount(0);
  expect(swarmctl("secret ls -q") + swarmctl("domain ls")).not.toMatch(/swarmd-ui|\w{25}/);
});
