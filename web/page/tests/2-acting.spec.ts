// Continues with the services and faults of 1-reading.spec.ts.

import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { expect, type Page } from "@playwright/test";
import {
  apply,
  button,
  create,
  heading,
  problem,
  screenshots,
  sheet,
  swarmctl,
  test,
  Ui,
  UNMONITORED,
  variable,
} from "./fixtures";

const replicas = () =>
  swarmctl("service inspect shop_web --format {{.Spec.Mode.Replicated.Replicas}}").trim();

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
    shop_reports: ["Set the reserved memory to", "swarmctl service update --reserve-memory"],
    mailer: ["Roll back mailer", "swarmctl service rollback mailer"],
    blog: [
      "Set the domain blog.example.com:80",
      "swarmctl service update --domain-add blog.example.com:80 blog",
    ],
  } as const;
  for (const [name, [summary, line]] of Object.entries(remedies)) {
    await button(problem(page, name).locator(".remedy", { hasText: summary }), "Preview").click();
    await expect(sheet(page)).toContainText(line);
    await apply(page);
    await page.keyboard.press("Escape");
  }
  await expect(heading(page)).toHaveText(/^\d nodes? needs? attention$/);
  expect(swarmctl("service ls --format {{.Replicas}}")).not.toMatch(/^0/m);
});

test("a service that has recovered from a crash or a failed update is healthy", async ({ page, ui }) => {
  swarmctl("image tag demo:1 demo:2");
  const script = "until [ -e /tmp/end ]; do sleep 0.1; done; exit 3";
  const flags = "--name cart --stop-signal KILL --restart-delay 10ms --update-order start-first";
  const health = "--health-start-period 1h --health-start-interval 100ms --health-cmd";
  create(`${flags} ${health}`, "test -e /tmp/ok", "demo:1", "sh", "-c", script);
  const letRun = () => expect(() => swarmctl("exec cart touch /tmp/ok")).toPass();
  await letRun();
  await page.goto(await ui.link("/services/cart"));
  const header = page.locator("header.service");
  await expect(header).toContainText("1 running");
  swarmctl("exec cart touch /tmp/end");
  await expect(problem(page, "cart")).toContainText(/is down.*non-zero exit \(3\)/);
  await letRun();
  await expect(problem(page, "cart")).toHaveCount(0);
  await expect(header).toContainText("1 running");
  await expect(page.getByRole("region", { name: "Last failures" })).toContainText("non-zero exit (3)");

  swarmctl(
    "service update -d --no-resolve-image --update-monitor 1m --image demo:2 --entrypoint /missing cart",
  );
  await expect(problem(page, "cart")).toContainText(/Update paused.*termination of task cart\.1/);
  await expect(header).toContainText("demo:1instead of demo:2");
  await screenshots(page, "paused");
  swarmctl("service rollback cart");
  await expect(problem(page, "cart")).toHaveCount(0);
  await expect(header.locator(".cell")).toHaveClass([/running/]);
  await screenshots(page, "recovered");
  swarmctl("service rm cart");
});

test("the preview of a rollback after a rotation shows that the old secret returns", async ({ page, ui }) => {
  const file = `${variable("SWARM_CONFIG_DIR")}/password`;
  writeFileSync(file, "old");
  swarmctl("secret create password", file);
  for (const name of ["login", "billing"])
    swarmctl(`service create --no-resolve-image ${UNMONITORED} --name ${name} --secret password demo:1`);
  writeFileSync(file, "new");
  swarmctl("secret update password", file);
  await page.goto(await ui.link("/services/login"));
  await button(page, "Roll back").click();
  const changes = sheet(page).getByRole("region", { name: "Changes of service login" });
  await expect(changes).toContainText("secrets.password version 2 → version 1");
  await expect(sheet(page).locator(".command")).toBeHidden();
  await sheet(page).getByText("Command", { exact: true }).click();
  await button(sheet(page), "Copy").click();
  await expect(sheet(page).getByRole("status")).toHaveText("Nothing has changed yet.");
  await screenshots(page, "rollback");
  await apply(page);
  await page.goto(await ui.link("/data"));
  await expect(page.getByRole("row", { name: "password" })).toHaveText([/billing2/, /login1 outdated/]);
  swarmctl("service rm login billing");
});

test("a job shows its runs, and the link of its stack only that stack", async ({ page, ui }) => {
  const flags = "--name workshop_report --label com.docker.stack.namespace=workshop --restart-condition none";
  swarmctl(
    `service create -d --no-resolve-image ${flags} --schedule`,
    "0 3 1 6 *",
    "demo:1",
    "sh",
    "-c",
    "true",
  );
  swarmctl("service run workshop_report");
  await page.goto(await ui.link("/services/workshop_report"));
  await expect(page.getByRole("region", { name: "Runs" })).toContainText(
    /next run (Jun 1|May 31) \d\d:\d\d.*on requestsucceeded/,
  );
  await screenshots(page, "job");
  await page.goto(await ui.link("/services/shop_web"));
  await page.getByRole("link", { name: "stack shop" }).click();
  await expect(page.locator("a.row .name")).toHaveText(["reports", "web"]);
  swarmctl("service rm workshop_report");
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
  await expect(loss).toContainText(/db.*stays down/);
  await screenshots(page, "loss");
  await button(page, "Drain").click();
  await expect(sheet(page)).toContainText("swarmctl node update --availability drain --move-volumes m2");
  await expect(sheet(page)).toContainText(/move orders to m1.*start db.1 on m1/);
  // Services with one replica are down for a moment, but none waits for its data.
  await expect(sheet(page)).not.toContainText(
    /Warning(?!: service \S+ will be down until its next task runs)/,
  );
  await apply(page);
  await page.keyboard.press("Escape");
  await expect(loss).toContainText("No task runs here");
  await expect(loss).toContainText("No volume has its newest data here");
  await button(page, "Activate").click();
  await apply(page);
  expect(swarmctl("node inspect m2 --format {{.Spec.Availability}}")).toBe("active\n");
});

test("a floating address is shown with its holder, and in the previews of that node", async ({
  page,
  ui,
}) => {
  const address = swarmctl("node inspect m2 --format {{.Status.Addr}}").trim().replace(/\d+$/, "250");
  swarmctl(`address add ${address} --constraint node.hostname==m2`);
  swarmctl(`address add ${address} --constraint node.role==manager`);
  await page.goto(await ui.link("/data"));
  const entry = page.getByRole("row", { name: address });
  await expect(entry).toContainText(/m2.*active.*cannot move if m2 fails/);
  await screenshots(page, "addresses");
  await entry.getByRole("link", { name: "m2" }).click();
  const card = page.getByRole("article", { name: "m2", exact: true });
  await expect(card).toContainText(`Floating address ${address}`);
  await expect(page.getByRole("region", { name: "If this host is lost" })).toContainText(
    `${address} would be unreachable`,
  );
  await expect(page.getByRole("region", { name: "If it is drained" })).toContainText(`move ${address} to m1`);
  await screenshots(page, "holder");
  swarmctl(`address rm ${address}`);
  await expect(card).not.toContainText("Floating address");
});

test("a drain with volumes continues after the SSH connection has ended", async ({ page, ui }) => {
  await page.goto(await ui.link("/nodes/m1"));
  await button(page, "Drain").click();
  await expect(sheet(page)).toContainText("move orders to m2");
  await button(sheet(page), "Apply").click();
  await expect(sheet(page).locator(".output")).toContainText("orders");
  ui.process.stdout.destroy();
  await once(ui.process, "exit");
  expect(swarmctl("node inspect m1 --format {{.Spec.Availability}}")).toBe("drain\n");
  swarmctl("node update --availability active m1");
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

    const snapshots = () => swarmctl("volume history wal --format {{.ID}}").trim().split("\n").length;
    const before = snapshots();
    const row = page.getByRole("row", { name: "ledger" });
    await page.keyboard.press("Escape");
    await button(row, "Back up").click();
    await expect(sheet(page)).toContainText("swarmctl volume backup --together ledger");
    await page.keyboard.press("Escape");
    await button(row, "Snapshot").click();
    await apply(page);
    expect(snapshots()).toBe(before + 1);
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
  expect(await send(page, "volume rm orders")).toContain("may not run `volume rm`");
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
    await expect(sheet(page).locator(".steps")).toContainText("start shop_web.1");
    await apply(page);
    await expect(page.locator(".versions li").first()).toContainText("otto");
    await page.keyboard.press("Escape");
    swarmctl("service update -q --domain-add shop.example.com shop_web");
    swarmctl("service update -q --domain-add shop.example.com,from=10.0.0.0/8 shop_web");
    await button(page.locator("header.service"), "Roll back").click();
    await expect(sheet(page).getByRole("region")).toContainText("from=10.0.0.0/8");
    await expect(sheet(page).locator(".note.warning")).toContainText("admits all addresses");
    await send(page, "service restart blog");
    expect(swarmctl("service history blog")).not.toContain("otto");
  } finally {
    viewer.process.kill();
    operator.process.kill();
  }
});
