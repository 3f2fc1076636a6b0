import { once } from "node:events";
import { expect } from "@playwright/test";
import { dev, problem, row, screenshots, test } from "./fixtures";

test("without a quorum or a server, the page shows what is known and since when", async ({ page, ui }) => {
  await page.goto(await ui.link("/services"));
  await expect(row(page, "shop_web")).toContainText("2 running");
  dev("pause", "m2");
  try {
    await expect(page.getByRole("alert")).toContainText(/As of (\w+ \d+ )?\d\d:\d\d:\d\d.*has no leader/);
    await expect(row(page, "shop_web")).toContainText("2 running");
    await page.reload();
    await expect(page.getByRole("alert")).toContainText(/As of the last known change.*has no leader/);
    await expect(row(page, "shop_web").locator(".cell")).toHaveCount(2);
    await page.keyboard.press("1");
    await expect(problem(page, "Managers")).toContainText(/m2.*Remedy/);
    await screenshots(page, "outage");
    await page.keyboard.press("5");
    await expect(page.getByRole("row", { name: "orders" })).toContainText("m2");
    await page.keyboard.press("3");
  } finally {
    dev("resume", "m2");
  }
  await expect(page.getByRole("alert")).toHaveCount(0);
  await row(page, "shop_web").click();
  const scale = page.getByRole("button", { name: "Scale" });
  await expect(scale).toBeEnabled();
  await page.evaluate(() => document.fonts.ready);

  // As at the end of an SSH session.
  ui.process.stdout.destroy();
  await once(ui.process, "exit");
  await expect(page.getByRole("alert")).toContainText(
    /As of (\w+ \d+ )?\d\d:\d\d:\d\d.*Cannot reach swarmctl ui/,
  );
  await expect(page.locator("header.service")).toContainText("2 running");
  await expect(scale).toBeDisabled();
});
