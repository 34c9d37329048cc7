import { findViolations } from "./axe";
import { prepare, visit } from "./demo";
import { expect, test } from "./story";

/** The rules that depend on the colours. */
const COLORS = ["color-contrast", "link-in-text-block"];

test("no page violates WCAG 2.2 AA", async ({ page }) => {
  const places = prepare();
  const violations: string[] = [];
  for (const place of places) {
    await visit(page, place);
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      const found = await findViolations(page, colorScheme === "dark" ? COLORS : undefined);
      violations.push(...found.map((text) => `${place.name}, ${colorScheme}: ${text}`));
    }
  }
  expect(violations.join("\n")).toBe("");

  // Both checks can fail.
  await page.locator("h1").evaluate((title) => (title.style.color = "var(--line)"));
  for (const rules of [COLORS, undefined]) {
    expect(await findViolations(page, rules)).toEqual([expect.stringContaining("color-contrast: <h1")]);
  }
});
