import { expectAccessible } from "./axe";
import { expect, folder, shell, test } from "./story";

const FLOW = `
import enum
from typing import Optional
from meson import step, workflow

class Mode(enum.Enum):
    TRIAL = "trial"
    LIVE = "live"

@step
def show(*values):
    print(repr(values))
    return values[1]

@workflow
def exact(share: float = 1.0, seed: int = 1234567890123456789, sql: str = "select 1\\n-- all\\nwhere x",
          version: Optional[str] = None, mode: Mode = Mode.TRIAL, rates: list = [1.0], shape=(28, 28)):
    show(share, seed, sql, version, mode, rates, shape)
`;
const SQL = String.raw`'select 1\n-- all\nwhere x'`;

test("the start form changes no value, also when a run is repeated", async ({ page }) => {
  const project = folder({ "flow.py": FLOW });
  shell(project, "mesonctl deploy flow.py");
  const start = async () => {
    const before = page.url();
    await page.getByRole("button", { name: "Start the run" }).click();
    await page.waitForURL((url) => url.href !== before);
    return shell(project, `mesonctl logs --follow ${page.url().split("/").pop()} show | grep -v "^meson: not reused"`);
  };
  await page.goto("/");
  await page.getByRole("button", { name: "Run exact…" }).click();
  const form = page.getByRole("dialog");
  await expect(form.getByLabel("share")).toHaveValue("1.0");
  await expect(form.getByLabel("seed")).toHaveValue("1234567890123456789");
  await expect(form.getByLabel("mode").getByRole("option")).toHaveText(["trial", "live"]);
  await expectAccessible(page);
  expect(await start()).toBe(`(1.0, 1234567890123456789, ${SQL}, None, <Mode.TRIAL: 'trial'>, [1.0], (28, 28))`);
  await expect(page.getByText("1234567890123456789").first()).toBeVisible();

  const changed = `(2.0, 1234567890123456788, ${SQL}, '3.10', <Mode.LIVE: 'live'>, [1.0, 2.0], (28, 28))`;
  await page.getByRole("button", { name: "Run again…" }).click();
  await form.getByLabel("share").fill("2.0");
  await form.getByLabel("seed").fill("1234567890123456788");
  await form.getByLabel("version").fill("3.10");
  await form.getByLabel("mode").selectOption("live");
  await form.getByLabel("rates").fill("[1.0, 2.0]");
  expect(await start()).toBe(changed);

  await page.getByRole("button", { name: "Run again…" }).click();
  await expect(form.getByLabel("rates")).toHaveValue("[1.0,2.0]");
  await form.getByLabel("Run all steps").check();
  expect(await start()).toBe(changed);
});
