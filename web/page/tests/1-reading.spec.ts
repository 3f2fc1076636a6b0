// The tests run in order: each one finds the services of those before it.

import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { expect } from "@playwright/test";
import { create, dev, heading, problem, row, screenshots, swarmctl, test, Ui, UNMONITORED } from "./fixtures";

const MARKUP = `<img src=x onerror=document.title='attacked'><script>document.title='attacked'</script>`;
const inShop = (name: string) => `--name shop_${name} --label com.docker.stack.namespace=shop`;

test("a new service and a scale appear without a reload", async ({ page, ui }) => {
  // The managers take a while to notice, so the node is lost first.
  swarmctl("node update --availability drain w1");
  dev("kill", "w1");
  await page.goto(await ui.link("/services"));
  await expect(page.getByText("There are no services yet")).toBeVisible();
  await page.evaluate(() => (document.body.dataset.loaded = "once"));
  create(`${inShop("web")} demo:1`);
  await expect(row(page, "shop_web")).toContainText("1 running");
  swarmctl("service scale -d shop_web=3");
  await expect(row(page, "shop_web")).toContainText("3 running");
  await expect(row(page, "shop_web").locator(".cell.running")).toHaveCount(3);
  swarmctl("service scale -d shop_web=2");
  await expect(row(page, "shop_web").locator(".cell")).toHaveCount(2);
  await expect(page.locator("body")).toHaveAttribute("data-loaded", "once");
});

test("markup in logs, labels and variables stays text", async ({ page, ui }) => {
  // The faults of later tests need time too.
  create(`${inShop("reports")} --reserve-memory 4000g demo:1`);
  const mailer = 'test "$SMTP_HOST" || { echo SMTP_HOST is not set >&2; exit 3; }; exec sleep 1000';
  swarmctl(
    `service create --no-resolve-image ${UNMONITORED} --name mailer --restart-delay 1h --stop-signal KILL`,
    ..."-e SMTP_HOST=mail demo:1 sh -c".split(" "),
    mailer,
  );
  swarmctl("service update -d --update-monitor 1m --env-rm SMTP_HOST mailer");
  create("--name blog --domain blog.example.com:8080 demo:1");
  const script = 'trap exit TERM; echo "$TEXT"; echo needle; touch /tmp/log; busybox tail -f /tmp/log & wait';
  create("--name echo --env", `TEXT=${MARKUP}`, "--label", `note=${MARKUP}`, "demo:1", "sh", "-c", script);
  swarmctl("node update m1 --label-add", `rack=${MARKUP}`);
  const expectText = async (text: string) => {
    await expect(page.locator("main")).toContainText(text);
    await expect(page.locator("main :is(img, script)")).toHaveCount(0);
    await expect(page).not.toHaveTitle("attacked");
  };
  await page.goto(await ui.link("/services/echo/logs"));
  await expectText(MARKUP);
  await page.getByRole("searchbox").fill("<script>");
  await expect(page.locator("mark")).toHaveText("<script>");
  await expectText(MARKUP);
  await page.getByRole("link", { name: "Settings" }).click();
  await expectText(`note=${MARKUP}`);
  await expect(page.locator("main")).not.toContainText(`TEXT=${MARKUP}`);
  await page.getByRole("button", { name: "Show TEXT" }).click();
  await expectText(`TEXT=${MARKUP}`);
  swarmctl("service update -d echo --label-add", `second=${MARKUP}`);
  await page.getByRole("link", { name: "Versions" }).click();
  await expectText(`second "${MARKUP}"`);
  await page.getByRole("link", { name: "Nodes" }).click();
  await expectText(`rack=${MARKUP}`);
  await page.getByRole("link", { name: "Activity" }).click();
  await expectText(MARKUP);
});

test("the keyboard leads to the logs, which follow and are searched", async ({ page, ui }) => {
  await page.goto(await ui.link());
  await expect(row(page, "echo")).toBeVisible();
  await page.keyboard.press("3");
  await expect(heading(page)).toHaveText("5 services");
  await page.keyboard.type("/ECHO");
  await expect(heading(page)).toHaveText("1 of 5 services");
  await page.keyboard.press("Enter");
  await expect(row(page, "echo")).toBeFocused();
  await page.keyboard.press("l");
  const lines = page.locator(".line .text");
  await expect(lines).toHaveText([MARKUP, "needle"]);
  // More than the window of credit.
  swarmctl("exec echo sh -ec", "(printf '%0200d\\n' $(busybox seq 3000); echo last needle) >> /tmp/log");
  await expect(lines.nth(-2)).toHaveText("3000".padStart(200, "0"));
  await expect(lines.last()).toHaveText("last needle");
  await page.keyboard.type("/needle");
  await expect(lines).toHaveText(["needle", "last needle"]);
  await page.reload();
  await expect(lines).toHaveText(["needle", "last needle"]);
});

test("a wrong key, a used key, another origin and another host are refused", async ({
  page,
  browser,
  ui,
}) => {
  const link = await ui.link();
  await page.goto(link.replace(/key=.*/, `key=${"0".repeat(32)}`));
  await expect(heading(page)).toHaveText("You need a new link");
  await page.goto(link);
  await expect(row(page, "echo")).toBeVisible();
  expect(page.url()).not.toContain("key=");
  expect(await page.context().cookies()).toEqual([]);
  const other = await browser.newPage();
  await other.goto(link);
  await expect(heading(other)).toHaveText("You need a new link");

  // Like a container behind `port-forward`.
  const site = createServer((_, response) => response.end("another site")).listen(0, "127.0.0.1");
  await once(site, "listening");
  const { host } = new URL(link);
  const connect = () =>
    other.evaluate((url) => {
      const socket = new WebSocket(url);
      return new Promise(
        (resolve) => (socket.onopen = socket.onerror = (event: Event) => resolve(event.type)),
      );
    }, `ws://${host}/socket`);
  expect(await connect()).toBe("open");
  await other.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}`);
  expect(await connect()).toBe("error");
  await other.close();
  site.close();

  const get = (Host: string) =>
    new Promise((resolve) =>
      request(`http://${host}`, { headers: { Host }, agent: false }, (response) =>
        resolve(response.resume().statusCode),
      ).end(),
    );
  expect([await get(host), await get("rebound.example")]).toEqual([200, 403]);
  const policy = (await page.request.get(`http://${host}`)).headers()["content-security-policy"];
  expect(policy).toMatch(/^default-src 'none'; script-src 'self'; .*frame-ancestors 'none'/);
});

test("planted faults are shown with their causes and remedies", async ({ page, ui }) => {
  await page.goto(await ui.link());
  await expect(problem(page, "shop_reports")).toContainText("insufficient memory: needs 4000 GiB");
  await expect(problem(page, "shop_reports")).toContainText("Set the reserved memory to");
  await expect(problem(page, "mailer")).toContainText("non-zero exit (3)");
  await expect(problem(page, "mailer")).toContainText("SMTP_HOST is not set");
  await expect(problem(page, "mailer")).not.toContainText(/\w{25}|`/, { useInnerText: true });
  await expect(problem(page, "blog")).toContainText(
    "8080 of blog.1, where nothing listens; it listens on 80",
  );
  await expect(problem(page, "w1")).toContainText("start the machine");
  // The other nodes have alerts too if the disk of this machine is almost full.
  await expect(heading(page)).toHaveText(/^3 of 5 services and \d nodes? need attention$/);
  await screenshots(page, "now");
  await problem(page, "mailer").getByRole("link", { name: "mailer" }).click();
  await expect(page.getByRole("region", { name: "Last failures" })).toContainText("non-zero exit (3)");
  await expect(page.getByRole("region", { name: "Timeline" }).locator(".cell.failed")).toHaveCount(1);
});

test("no screen is wider than a phone", async ({ page, ui }) => {
  await page.setViewportSize({ width: 360, height: 740 });
  const screens = { "/": ".problem", "/services": "a.row", "/nodes": ".meter", "/services/mailer": "canvas" };
  const tabs = {
    "/stacks": "a.row",
    "/stacks?new": ".cm-editor",
    "/nodes/m1": ".steps li",
    "/data": "td",
    "/activity": ".event",
    "/services/echo/shell": ".xterm",
    "/services/echo/logs": ".line",
    "/services/echo/versions": "ins",
    "/services/echo/settings": "dd",
  };
  for (const [path, content] of Object.entries({ ...screens, ...tabs })) {
    await page.goto(await ui.link(path));
    await expect(page.locator(content).first()).toBeAttached();
    expect(await page.evaluate(() => document.documentElement.scrollWidth), path).toBeLessThanOrEqual(360);
  }
});

test("the user of a stack sees only that stack", async ({ page }) => {
  const received: string[] = [];
  page.on("websocket", (socket) =>
    socket.on("framereceived", ({ payload }) => received.push(String(payload))),
  );
  const ui = Ui.of("bob", "--role viewer --stack shop");
  try {
    await page.goto(await ui.link());
    await expect(page.getByRole("banner")).toContainText("bob · viewer · shop");
    await expect(page.locator("a.row .name")).toHaveText(["reports", "web"]);
    await expect(problem(page, "shop_reports")).toContainText("insufficient memory");
    await expect(page.getByRole("complementary", { name: "Changes" })).toContainText("replicas 3 → 2");
    await page.keyboard.press("4");
    await expect(page.getByRole("link", { name: "shop_web" }).first()).toBeVisible();
    await page.goto(await ui.link("/services/mailer/logs"));
    await expect(page.locator("main")).toContainText("There is no service mailer");
    expect(received.join()).toContain("shop_web");
    expect(received.join()).not.toContain("mailer");
  } finally {
    ui.process.kill();
  }
});
