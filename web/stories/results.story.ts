import { readFileSync } from "node:fs";
import type { Locator } from "@playwright/test";
import { expectAccessible } from "./axe";
import { Gate, type Page, expect, python, start, test } from "./story";

/** Clicks, and returns the name and the content of the file that the browser saves. */
async function download(page: Page, button: Locator): Promise<[string, Buffer]> {
  const [saved] = await Promise.all([page.waitForEvent("download"), button.click()]);
  return [saved.suggestedFilename(), readFileSync(await saved.path())];
}

const cellsOf = (page: Page, row: number) => page.locator("tbody tr").nth(row).getByRole("cell");

test("find a submitted workflow, and look at its picture, inputs, table and log", async ({ page }) => {
  const run = python("demo/prices.py", "0.1");
  await page.goto("/");
  const row = page.getByRole("row", { name: /^prices/ });
  await expect(row).toContainText("submitted, not deployed");
  await row.getByRole("link", { name: /succeeded/ }).click();
  await expect(page).toHaveURL(new RegExp(run));

  const step = page.locator(".step-view");
  await expect(step.getByRole("img", { name: "fit.svg" })).toHaveJSProperty("naturalWidth", 480);
  await expect(step.getByText("148.8", { exact: true })).toHaveAttribute("title", /^148\.8126\d+/);
  await step.getByRole("tab", { name: "Log" }).click();
  await expect(page.getByRole("log").locator("code")).toHaveText(/^training on 20000 flights\s100%\|█{20}\| 40\/40\s$/);
  await step.getByRole("tab", { name: "Inputs and outputs" }).click();
  await step.getByRole("link", { name: "result.table.parquet" }).click();

  await expect(page.getByText("20,000 rows, 7 columns")).toBeVisible();
  await expect(page.getByRole("columnheader", { name: /^flight/ })).toContainText("int64100001 to 120000");
  await expect(page.getByRole("columnheader", { name: /^rating/ })).toContainText(/float64.*[\d,]+ missing/);
  await expect(cellsOf(page, 0).first()).toHaveText("100001");
  const [name, content] = await download(page, page.getByRole("link", { name: /^Download/ }));
  expect([name, content.subarray(-4).toString()]).toEqual(["result.table.parquet", "PAR1"]);
});

test("choose, sort and export the parameters and results of runs", async ({ page }) => {
  const file = `
rate = param(default = 1)
note = param(default = "=1+1")
fit = command(run = "echo loss=\${{ params.rate }}.123456789 >> $MESON_OUTPUT", outputs = ["loss"])
workflow(name = "trials", params = [rate, note], flow = fit)
`;
  const runs = [9, 100, 10].map((rate) => start(file, "--wait", "--param", `rate=${rate}`).split("\n")[0]!);
  await page.goto("/runs");
  await page.getByRole("combobox", { name: "Workflow" }).selectOption("trials");
  const heads = page.getByRole("columnheader");
  await expect(heads).toHaveText(["Run", "State", "Started", "Time", "note", "rate", "fit.loss"]);
  const losses = page.locator("td.results-field");
  await page.getByRole("button", { name: "fit.loss" }).click();
  await expect(losses).toHaveText(["9.123", "10.12", "100.1"]);
  await page.getByRole("button", { name: "fit.loss" }).click();
  await expect(losses).toHaveText(["100.1", "10.12", "9.123"]);

  await page.getByRole("button", { name: "Columns…" }).click();
  for (const name of ["Started", "Time", "rate"]) await page.getByRole("checkbox", { name, exact: true }).uncheck();
  await expectAccessible(page);
  await page.getByRole("button", { name: "Done" }).click();
  await page.reload();
  await expect(heads).toHaveText(["Run", "State", "note", "fit.loss↓"]);
  const [, csv] = await download(page, page.getByRole("button", { name: "Export CSV", disabled: false }));
  expect(csv.toString().split("\r\n").slice(0, 2)).toEqual([
    '\ufeff"run.id","run.workflow","run.state","params.note","fit.loss"',
    `"${runs[1]}","trials","succeeded","'=1+1",100.123456789`,
  ]);

  await page.goto("/workflows/trials");
  await expect(page.getByText("Last 3 successful runs")).toBeVisible();
  await expect(page.getByRole("figure").filter({ hasText: "fit.loss" })).toBeVisible();
});

test("nested progress bars change in place while a step runs", async ({ page }) => {
  const gate = new Gate();
  const bars = (text: string) => `printf '\\\\repoch ${text}\\\\n\\\\rbatch ${text}\\\\033[A' >&2`;
  const run = start(`
train = command(run = "${bars("1/2")}; ${gate.wait}; ${bars("2/2")}; printf '\\\\n\\\\n' >&2; echo saved")
workflow(name = "bars", flow = train)
`);
  await page.goto(`/runs/${run}`);
  const log = page.getByRole("log").locator("code");
  await expect(log).toHaveText("epoch 1/2 batch 1/2");
  gate.open();
  await expect(log).toContainText("saved");
  const status = page.locator(".log").getByRole("status");
  for (const [text, result] of [
    ["lost", "not found"],
    ["batch 2", ""],
  ]) {
    await page.getByRole("searchbox", { name: "Find in the log" }).fill(text!);
    await page.keyboard.press("Enter");
    await expect(status).toHaveText(result!);
  }
  await page.getByRole("combobox", { name: "Output" }).selectOption("stderr");
  await expect(log).toHaveText("epoch 2/2 batch 2/2");
});

test("large, damaged and hostile files leave the page usable", async ({ page, context }) => {
  const run = python("results/files.py");
  await page.goto(`/runs/${run}`);
  const open = async (name: string) => {
    if (!page.url().includes("/runs/")) await page.goBack();
    await page.locator(".values").getByRole("link", { name }).click();
    await expect(page.getByRole("heading", { name, level: 1 })).toBeVisible();
  };

  await open("wide.parquet");
  await expect(page.getByText("2 rows, 5,000 columns")).toBeVisible();
  await page.getByRole("button", { name: "Next columns" }).click();
  await expect(cellsOf(page, 0).first()).toHaveText("20");
  await expectAccessible(page);
  await page.getByRole("searchbox", { name: "Find a column" }).fill("c4999");
  await expect(cellsOf(page, 1)).toHaveText(["-4999"]);

  let received = 0;
  context.on("response", (response) => {
    if (response.url().includes("/v1/files/")) received += Number(response.headers()["content-length"]);
  });
  await open("long.parquet");
  await expect(page.getByText("100,000,000 rows, 1 column")).toBeVisible();
  await expect(page.getByRole("columnheader")).toHaveText("gradeint321 to 4");
  await expect(page.getByRole("link", { name: /^Download 2\d MiB/ })).toBeVisible();
  expect(received).toBeGreaterThan(0);
  expect(received).toBeLessThan(2_000_000);

  await open("nested.parquet");
  await page.getByRole("button", { name: "Show the first 100 rows" }).click();
  await expect(cellsOf(page, 99)).toHaveText(['["<script>alert(1)</script>", "99"]', "{x: 33}"]);
  await open("result.array.npy");
  await expect(cellsOf(page, 1)).toHaveText(["0.75", "1", "1.25"]);

  await open("cut.parquet");
  await expect(page.getByRole("alert")).toContainText("it may be incomplete");
  await expect(page.getByRole("link", { name: /^Download/ })).toBeVisible();
  await open("page.parquet");
  await expect(page.getByRole("alert")).toContainText("Cannot read the column broken");
  await expect(cellsOf(page, 0)).toHaveText(["?", "5000"]);

  await open("100% done.svg");
  await expect(page.getByRole("img")).toHaveJSProperty("naturalWidth", 9);
  await expect(page.getByRole("img")).toHaveAttribute("src", /^data:/);
  await open("page.html");
  await expect(page.getByText("<html><script>alert(1)</script></html>")).toBeVisible();

  await open("model");
  await page.getByRole("button", { name: "scores.csv" }).click();
  await expect(cellsOf(page, 0)).toHaveText(["=1+1", "0.1235"]);
  const [name, content] = await download(page, page.getByRole("button", { name: "Download this file" }));
  expect([name, content.toString()]).toEqual(["scores.csv", "name,score\n=1+1,0.123456789\nb,\n"]);

  // Inputs that come from loops, and from the round before.
  const inputs = page.locator("section", { has: page.getByRole("heading", { name: "Inputs" }) }).last();
  for (const [step, value] of [
    ["best?", "[25, 7]"],
    ["again?iteration=0&", "7"],
    ["again?iteration=1&", "3.5"],
  ]) {
    await page.goto(`/runs/${run}/steps/${step}tab=data`);
    await expect(inputs.getByRole("definition")).toHaveText([value!]);
  }
});
