// Continues with the services and faults of 1-reading.spec.ts.

import { expect, type Locator, type Page } from "@playwright/test";
import { create, heading, problem, screenshots, swarmctl, test, Ui, UNMONITORED } from "./fixtures";

const button = (within: Page | Locator, name: string) => within.getByRole("button", { name, exact: true });
const sheet = (page: Page) => page.locator("dialog.sheet");
const replicas = () =>
  swarmctl("service inspect shop_web --format {{.Spec.Mode.Replicated.Replicas}}").trim();

async function apply(page: Page): Promise<void> {
  await button(sheet(page), "Apply").click();
  await expect(sheet(page).getByRole("status")).toHaveText(/Applied|Failed/);
  expect(await sheet(page).innerText()).toContain("Applied.");
}

/** Sends a command as a changed page would, and returns the server's refusal. */
function send(page: Page, line: string): Promise<string> {
  return page.evaluate((words) => {
    const socket = new WebSocket(`ws://${location.host}/socket`);
    socket.binaryType = "arraybuffer";
    socket.onopen = () => {
      socket.send(JSON.stringify({ token: localStorage.getItem("swarmd-token") }));
      socket.send(
        new TextEncoder().encode(`\0\0\0\0\x01{"method":"swarmctl/Run"}\n${JSON.stringify({ words })}`),
      );
    };
    return new Promise<string>((resolve) => {
      socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => {
        if (typeof data !== "string" && new Uint8Array(data)[0] === 2)
          resolve(new TextDecoder().decode(data.slice(5)));
      };
    });
  }, line.split(" "));
}

test("the offered buttons fix the planted faults", async ({ page, ui }) => {
  await page.goto(await ui.link());
  const remedies = {
    shop_reports: "swarmctl service update --reserve-memory",
    mailer: "swarmctl service rollback mailer",
    blog: "swarmctl service update --domain-add blog.example.com:80 blog",
  };
  for (const [name, line] of Object.entries(remedies)) {
    await button(problem(page, name).locator(".remedy", { hasText: line }), "Preview").click();
    await expect(sheet(page)).toContainText(line);
    await apply(page);
    await page.keyboard.press("Escape");
  }
  await expect(heading(page)).toHaveText(/^\d nodes? needs? attention$/);
  expect(swarmctl("service ls --format {{.Replicas}}")).not.toMatch(/^0/m);
});

test("a scale shows its dry run first, and is rolled back", async ({ page, ui }) => {
  await page.goto(await ui.link("/services/shop_web"));
  await button(page, "Scale").click();
  await sheet(page).getByLabel("Tasks", { exact: true }).clear();
  await expect(button(sheet(page), "Apply")).toBeDisabled();
  await sheet(page).getByLabel("Tasks", { exact: true }).fill("4");
  await expect(sheet(page)).toContainText("swarmctl service scale shop_web=4");
  await expect(sheet(page).locator(".cell.planned")).toHaveCount(2);
  await expect(sheet(page).locator(".steps li")).toHaveText([
    /start shop_web.\d on m/,
    /start shop_web.\d on m/,
  ]);
  expect(replicas()).toBe("2");
  await apply(page);
  await expect(sheet(page).locator(".cell.running")).toHaveCount(4);
  await expect(sheet(page).locator(".cell.planned")).toHaveCount(0);
  await page.keyboard.press("Escape");

  await page.keyboard.press("Control+k");
  await page.keyboard.type("rollback web\n");
  await expect(sheet(page).locator(".cell.old")).toHaveCount(2);
  await apply(page);
  expect(replicas()).toBe("2");
  await page.keyboard.press("Escape");

  await button(page, "Change image").click();
  await sheet(page).getByLabel("Image").fill("not an image");
  await expect(sheet(page).getByRole("alert")).toContainText("not an image");
  await expect(button(sheet(page), "Apply")).toBeDisabled();
  await page.goto(await ui.link("/activity?q=shop_web"));
  await expect(page.locator(".activity li").first()).toContainText(/replicas 4 → 2.*root/);
});

test("a shell reads keys, follows the window and ends with its tab", async ({ page, ui }) => {
  const sleepers = () => swarmctl("top echo").match(/sleep 4711/g)?.length ?? 0;
  await page.goto(await ui.link("/services/echo"));
  await expect(heading(page)).toHaveText("echo");
  await page.keyboard.press("s");
  const screen = page.locator(".xterm-rows");
  await expect(screen).toContainText("#");
  await page.keyboard.type("echo $((6 * 7))ü; busybox stty size\n");
  await expect(screen).toContainText(/42ü\d\d 1\d\d/);
  await page.setViewportSize({ width: 700, height: 720 });
  await page.keyboard.type(
    "until [ $(busybox stty size | busybox cut -d' ' -f2) -lt 99 ]; do sleep 0.1; done; exit 7\n",
  );
  await expect(page.getByRole("status")).toContainText("exited with code 7");
  await button(page, "New shell").click();
  await expect(screen).not.toContainText("42ü");
  await expect(screen).toContainText("#");
  await page.keyboard.type("exec sleep 4711\n");
  await expect.poll(sleepers).toBe(1);
  await page.getByRole("link", { name: "Overview" }).click();
  await expect.poll(sleepers).toBe(0);
});

test("a drain moves the volume and the tasks of a node", async ({ page, ui }) => {
  swarmctl("node update --availability pause m1");
  create("--name db --stop-signal KILL --mount source=orders,target=/data demo:1");
  await page.goto(await ui.link("/data"));
  const volume = page.getByRole("row", { name: "orders" });
  await expect(volume).toContainText(/m2.*db.*none/);
  swarmctl("node update --availability active m1");
  await volume.getByRole("link", { name: "m2" }).click();
  const loss = page.getByRole("region", { name: "If this host is lost" });
  await expect(loss).toContainText("orders loses all its data");
  await expect(loss).toContainText("The quorum would be lost");
  await button(page, "Drain").click();
  await expect(sheet(page)).toContainText("swarmctl node update --availability drain --move-volumes m2");
  await expect(sheet(page)).toContainText(/move orders to m1.*start db.1 on m1/);
  await expect(sheet(page)).not.toContainText("Warning");
  await apply(page);
  await page.keyboard.press("Escape");
  await expect(loss).toContainText("No task runs here");
  await expect(loss).toContainText("No volume has its newest data here");
  await button(page, "Activate").click();
  await apply(page);
  expect(swarmctl("node inspect m2 --format {{.Spec.Availability}}")).toBe("active\n");
});

test.describe("in another time zone", () => {
  test.use({ timezoneId: "Asia/Kathmandu" });

  test("a restore takes the chosen entry with the volumes saved together, and is undone", async ({
    page,
    ui,
  }) => {
    for (const volume of ["ledger", "wal"]) swarmctl(`volume create --snapshots ${volume}`);
    const mounts = "--mount source=ledger,target=/a --mount source=wal,target=/b";
    swarmctl(
      `service create --no-resolve-image ${UNMONITORED} --name books --stop-signal KILL ${mounts} demo:1`,
    );
    const write = (text: string) => swarmctl("exec books sh -c", `echo ${text} > /a/f; echo ${text} > /b/f`);
    const expectData = async (text: string) => {
      const read = () => swarmctl("exec books sh -c", "cat /a/f /b/f");
      await expect(() => expect(read()).toBe(`${text}\n${text}\n`)).toPass();
    };
    const [older = "", newer = ""] = ["older", "newer"].map((text) => {
      write(text);
      return swarmctl("volume snapshot -q ledger wal").trim();
    });
    write("unsaved");
    const takenAt = swarmctl("volume history ledger --format {{.TakenAt}}").trim().split("\n").at(-1) ?? "";
    const local = new Date(takenAt).toLocaleTimeString("en-GB", { timeZone: "Asia/Kathmandu" });

    await page.goto(await ui.link("/data"));
    await button(page.getByRole("row", { name: "ledger" }), "Restore").click();
    await expect(sheet(page)).toContainText(`swarmctl volume restore --together --id ${newer} ledger`);
    const entries = sheet(page).getByRole("radiogroup").locator("label");
    await expect(entries).toHaveText([/snapshot/, new RegExp(`${local} · snapshot`)]);
    await entries.last().click();
    await expect(sheet(page)).toContainText(`Volume wal would get snapshot ${older}`);
    await sheet(page).getByLabel("to confirm").fill("ledger");
    await screenshots(page, "restore");
    await apply(page);
    await expectData("older");

    await button(sheet(page), "Undo").click();
    await expect(sheet(page)).toContainText("Volume wal would get");
    await sheet(page).getByLabel("to confirm").fill("ledger");
    await apply(page);
    await expectData("unsaved");

    // The replaced data is listed, but it is not the default.
    await page.keyboard.press("Escape");
    await page.keyboard.press("Control+k");
    await page.keyboard.type("restore ledger");
    await page.getByRole("option", { name: "Restore ledger" }).click();
    await expect(entries.first()).toContainText("replaced");
    await expect(sheet(page)).toContainText(`--id ${newer} ledger`);
    swarmctl("service rm books");
  });
});

test("removing a node needs its name, and other arguments are refused", async ({ page, ui }) => {
  await page.goto(await ui.link("/nodes/w1"));
  await button(page, "Remove").click();
  await expect(sheet(page).locator(".steps")).toBeAttached();
  await sheet(page).getByLabel("to confirm").fill("w2");
  await expect(button(sheet(page), "Apply")).toBeDisabled();
  expect(await send(page, "node rm w1")).toContain("type the name w1");
  expect(await send(page, "service update --env-add HOME blog")).toContain("may not pass `--env-add`");
  expect(await send(page, "service rm blog")).toContain("may not run `service rm`");
  expect(swarmctl("service inspect blog")).not.toContain("HOME=");
  await sheet(page).getByLabel("to confirm").fill("w1");
  await apply(page);
  expect(swarmctl("node ls")).not.toMatch(/\bw1\b/);
});

test("a viewer has no buttons and is refused, and an operator acts under their own name", async ({
  page,
}) => {
  const [viewer, operator] = [Ui.of("vera", "--role viewer"), Ui.of("otto", "--role operator --stack shop")];
  try {
    await page.goto(await viewer.link("/services/shop_web/versions"));
    await expect(page.getByText("Version 1")).toBeVisible();
    await expect(page.locator("main button")).toHaveCount(0);
    await expect(page.getByRole("link", { name: "Shell" })).toHaveCount(0);
    expect(await send(page, "service scale shop_web=1")).toContain("needs the operator role");
    expect(replicas()).toBe("2");

    await page.goto(await operator.link("/services/shop_web/versions"));
    await button(page, "Restart").click();
    await expect(sheet(page)).toContainText("Dry runs need a certificate that is not limited to stacks");
    await apply(page);
    await expect(page.locator(".versions li").first()).toContainText("otto");
    await send(page, "service restart blog");
    expect(swarmctl("service history blog")).not.toContain("otto");
  } finally {
    viewer.process.kill();
    operator.process.kill();
  }
});
