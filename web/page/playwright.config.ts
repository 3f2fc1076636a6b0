// `cargo xtask test hosts` runs these tests, with the cluster that tests/tests/hosts/web.rs creates.

import { execFileSync } from "node:child_process";
import { defineConfig } from "@playwright/test";

export const launchOptions = {
  executablePath: execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim(),
  args: ["--disable-gpu"],
};

export default defineConfig({
  testDir: "tests",
  // The numbered files share one cluster, and the last one takes its quorum away.
  workers: 1,
  maxFailures: 1,
  forbidOnly: true,
  reporter: "list",
  // Only a failing test waits this long.
  timeout: 150_000,
  expect: { timeout: 60_000 },
  use: {
    screenshot: "only-on-failure",
    launchOptions,
  },
});
