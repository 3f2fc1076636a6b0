// The browser's part of `cargo xtask bench ui`: see tests/bench/src/ui.rs. Prints the figures as JSON.
// Arguments: the pid of the daemons, and the number of repetitions.

import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { chromium } from "@playwright/test";

const [pid = "", repetitions = 0] = process.argv.slice(2);
const swarmctl = process.env.SWARMCTL ?? "swarmctl";
const ROW = 'a.row[href="/services/app0_part0"]';

const megabytes = () =>
  (Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1024) / 1e6;

/**
 * Runs in the page. Returns the times of the frames after a row has appeared, and after it has got this number of cells.
 * @param {[string, number]} wanted
 */
async function drawn([row, count]) {
  const frame = () => new Promise(requestAnimationFrame);
  while (!document.querySelector(row)) await frame();
  await frame();
  const rows = performance.now();
  while (document.querySelectorAll(`${row} .cell`).length !== count) await frame();
  await frame();
  return { rows, cells: performance.now(), at: Date.now() };
}

/** Runs in the page. Scrolls through the list at 6000 px/s, and returns the length of each frame. */
async function scroll() {
  const frames = [];
  let last = await new Promise(requestAnimationFrame);
  for (let top = 0; top < document.body.scrollHeight - innerHeight; top += 100) {
    scrollTo(0, top);
    const next = await new Promise(requestAnimationFrame);
    frames.push(next - last);
    last = next;
  }
  scrollTo(0, 0);
  return frames;
}

const ui = spawn(swarmctl, ["ui"], { stdio: ["ignore", "pipe", "inherit"] });
const executablePath = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
const browser = await chromium.launch({ executablePath, args: ["--disable-gpu"] });
try {
  const link = String((await once(ui.stdout, "data"))[0])
    .trim()
    .replace("/#", "/services#");
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 } });
  const open = async (url = link.replace(/#.*/, "")) => {
    const page = await context.newPage();
    await page.goto(url, { waitUntil: "commit" });
    return { page, ...(await page.evaluate(drawn, /** @type {[string, number]} */ ([ROW, 10]))) };
  };

  const before = megabytes();
  let most = before;
  const sampler = setInterval(() => (most = Math.max(most, megabytes())), 10);
  const pages = [await open(link)];
  while (pages.length < 10) pages.push(await open());
  await sleep(6000);
  const tabs = [most - before];
  await Promise.all(pages.map(({ page }) => page.close()));
  const again = await Promise.all(pages.map(() => open()));
  await sleep(6000);
  clearInterval(sampler);
  await Promise.all(again.map(({ page }) => page.close()));

  const [firstPicture, allTasks] = [/** @type {number[]} */ ([]), /** @type {number[]} */ ([])];
  for (let round = 0; round < Number(repetitions); round++) {
    await sleep(1000);
    const { page, rows, cells } = await open();
    firstPicture.push(rows);
    allTasks.push(cells);
    await page.close();
  }

  const { page } = await open();
  await sleep(1000);
  const frame = await page.evaluate(scroll);
  const change = [];
  for (let round = 0; round < 2 * Number(repetitions); round++) {
    await sleep(1000);
    const count = round % 2 === 0 ? 11 : 10;
    const [visible, start] = [
      page.evaluate(drawn, /** @type {[string, number]} */ ([ROW, count])),
      Date.now(),
    ];
    await promisify(execFile)(swarmctl, ["service", "scale", "-d", `app0_part0=${count}`]);
    change.push((await visible).at - start);
  }
  console.log(JSON.stringify({ firstPicture, allTasks, frame, change, tabs, tabsAtOnce: [most - before] }));
} finally {
  await browser.close();
  ui.kill();
}
