import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { prepare, visit } from "./demo";
import { test } from "./story";

const FOLDER = fileURLToPath(new URL("../../docs/images/interface/", import.meta.url));
const SIZES = { wide: { width: 1440, height: 900 }, phone: { width: 390, height: 844 } };
const QUALITY = 75;
/** Charts appear after the text of a page. */
const CHARTS_MS = 2000;

/** Returns the text of all documents. */
function documents(): string {
  const root = new URL("../../", import.meta.url);
  const pages = readdirSync(new URL("docs", root), { recursive: true, encoding: "utf8" }).map((name) => `docs/${name}`);
  const files = ["README.md", ...pages].filter((name) => name.endsWith(".md"));
  return files.map((name) => readFileSync(new URL(name, root), "utf8")).join("\n");
}

test("pictures for the documentation", async ({ page, context }) => {
  mkdirSync(FOLDER, { recursive: true });
  const browser = await context.newCDPSession(page);
  const text = documents();
  const isShown = (name: string) => text.includes(`images/interface/${name}`);
  for (const place of prepare(12, 12)) {
    for (const [size, viewport] of Object.entries(SIZES)) {
      if (!isShown(`${place.name}-${size}-`)) continue;
      await page.setViewportSize(viewport);
      await visit(page, place);
      await page.waitForTimeout(CHARTS_MS);
      for (const colorScheme of ["light", "dark"] as const) {
        if (!isShown(`${place.name}-${size}-${colorScheme}`)) continue;
        await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
        // Playwright itself cannot write WebP, which is a third of the size.
        const { data } = await browser.send("Page.captureScreenshot", { format: "webp", quality: QUALITY });
        writeFileSync(`${FOLDER}${place.name}-${size}-${colorScheme}.webp`, data, "base64");
      }
    }
  }
});
