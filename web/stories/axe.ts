import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import type Axe from "axe-core";
import { type Page, expect } from "./story";

/** Exists in the page. */
declare const axe: typeof Axe;

const SOURCE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const WCAG = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];

/**
 * Returns a text for each element that violates these rules or tags of axe-core. It does not check frames, because the interface
 * has none. `@axe-core/playwright` does, but it opens a second page for each check, which is slow.
 */
export async function findViolations(page: Page, rules = WCAG): Promise<string[]> {
  if (await page.evaluate(() => typeof axe === "undefined")) await page.evaluate(SOURCE);
  return page.evaluate(async (runOnly) => {
    const { violations } = await axe.run({ runOnly, resultTypes: ["violations"] });
    return violations.flatMap(({ id, nodes }) => nodes.map((it) => `${id}: ${it.html}\n${it.failureSummary}`));
  }, rules);
}

/** Checks a state of a page that the story about all pages does not reach. */
export async function expectAccessible(page: Page): Promise<void> {
  expect(await findViolations(page)).toEqual([]);
}
