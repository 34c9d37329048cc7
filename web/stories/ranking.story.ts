import { fileURLToPath } from "node:url";
import { expectAccessible } from "./axe";
import { expect, mesonctl, python, test } from "./story";

const BEST = "rate=12 depth=4";

function runsIn(...flags: string[]): string[] {
  const listed = mesonctl("runs", "--workflow", "flowers", "--limit", "99", "--json", ...flags);
  return (JSON.parse(listed) as { items: { id: string }[] }).items.map(({ id }) => id);
}

test.beforeAll(async ({ request }) => {
  mesonctl("deploy", fileURLToPath(new URL("demo/ranking.star", import.meta.url)));
  for (const depth of [2, 4]) {
    for (let rate = 1; rate <= 25; rate++) {
      await expect(await request.post("/v1/workflows/flowers/runs", { data: { params: { rate, depth } } })).toBeOK();
    }
  }
  await expect.poll(() => runsIn("--state", "succeeded")).toHaveLength(50);
});

// Other stories look for their runs at the top of the list.
test.afterAll(async ({ request }) => {
  for (const run of runsIn()) await expect(await request.delete(`/v1/runs/${run}`)).toBeOK();
});

test("rank 50 runs by a logged metric, and compare them", async ({ page }) => {
  await page.goto("/runs?workflow=flowers");
  const settings = page.locator("tbody tr:has(a)").first().locator("td.parameters-field");
  await page.getByRole("button", { name: "min val/loss" }).click();
  await expect(settings).toHaveText(["flowers", "4", "12"]);
  await page.getByRole("button", { name: "val/loss", exact: true }).click();
  await expect(settings).toHaveText(["flowers", "4", "7"]);

  await page.getByRole("link", { name: "Compare all 50" }).click();
  await expect(page.getByRole("application", { name: /^val\/loss: 50 curves/ })).toBeVisible();
  const table = page.getByRole("region", { name: "Table of metrics" });
  await expect(table.getByRole("row").last()).toContainText(/^rate=25 depth=\dNaN/);
  await table.getByRole("button", { name: "min val/loss" }).click();
  await expect(table.getByRole("rowheader").first()).toHaveText(BEST);
  await page.locator(".line-legend").getByText(BEST).hover();
  await expect(page.locator(".highlight .line")).toHaveCount(2);
});

test("label curves only by the settings that differ", async ({ page }) => {
  await page.goto(`/compare?runs=${runsIn("--where", "params.rate == 3").join()}`);
  await expect(page.locator(".line-legend li")).toHaveText(["depth=2", "depth=4"]);
  await expectAccessible(page);
});

test("promote the best run afterwards, and see the score of its version", async ({ page }) => {
  python("demo/crown.py");
  await page.goto("/artifacts/flowers");
  await expect(page.getByRole("region", { name: "flowers@champion" })).toBeVisible();
  await expect(page.getByRole("row", { name: /^val\/loss/ }).getByRole("cell")).toHaveText([
    "val/loss",
    "0.655",
    "0.5434",
    "2.25",
  ]);
  await expect(page.locator(".figures li")).toHaveText(["data flowers", "depth 4", "rate 12"]);
  await expect(page.getByRole("link", { name: "fit of flowers" })).toBeVisible();
  await expectAccessible(page);
});
