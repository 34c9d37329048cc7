import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";
import { defineConfig } from "@playwright/test";

/** Every wait is for a state. Stories that pass need far less, even on a slow machine. */
const DEADLINE_MS = 600_000;

function findOnPath(name: string): string | undefined {
  const files = (process.env.PATH ?? "").split(delimiter).map((folder) => join(folder, name));
  return files.find((file) => {
    try {
      accessSync(file, constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}

function chooseFiles(): string {
  if (process.env.MESON_PICTURES) return "pictures.ts";
  return process.env.MESON_SPEED ? "speed.ts" : "*.story.ts";
}

/** Stories prefer the build without windows, which needs less processor time. */
function findBrowser(): string | undefined {
  const headless = chooseFiles().endsWith(".story.ts") ? findOnPath("chromium-headless-shell") : undefined;
  return headless ?? findOnPath("chromium");
}

export default defineConfig({
  testMatch: chooseFiles(),
  outputDir: "../test-results",
  workers: 1,
  timeout: DEADLINE_MS,
  expect: { timeout: DEADLINE_MS / 2 },
  reporter: [["list"], ["./noSkip.ts"]],
  forbidOnly: Boolean(process.env.MESON_TEST_NO_SKIP),
  use: {
    baseURL: process.env.MESON_WEB ?? process.env.MESON_URL ?? "http://127.0.0.1:7070",
    viewport: { width: 1440, height: 900 },
    locale: "en-US",
    ignoreHTTPSErrors: true,
    launchOptions: { executablePath: process.env.CHROMIUM ?? findBrowser() },
  },
});
