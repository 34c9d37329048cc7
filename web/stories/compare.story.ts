import { expectAccessible } from "./axe";
import { type Page, expect, folder, shell, test } from "./story";

const TRAIN = 'rate=0.1\nprintf "1 loss 2\\n2 loss $rate\\n" >> $MESON_METRICS\n';

const codeOn = (page: Page) => page.locator(".run-code");
/** Runs a command to its end, and returns the id of the run. */
const finish = (project: string, args: string) =>
  /\/runs\/(\S+)/.exec(shell(project, `mesonctl run --name edited ${args} 2>&1 || true`))![1]!;

test("compare the code of runs, and choose the pair", async ({ page }) => {
  const project = folder({ "train.sh": TRAIN, "weights.bin": "\0a" });
  const first = finish(project, "-- sh train.sh --seed 1");
  const second = finish(project, "-- sh train.sh --seed 2");
  shell(project, "sed -i s/0.1/0.3/ train.sh; echo 'exit 1' >> train.sh; printf '\\0b' > weights.bin");
  const third = finish(project, "--keep out -- sh train.sh --seed 2");
  const code = codeOn(page);
  const internals = page.getByText(/workdir|earlier_order/).filter({ visible: true });

  await page.goto(`/runs/${third}`);
  await expect(page.locator(".changes")).toContainText("train.sh changed");
  await expect(internals).toHaveCount(0);
  await page.getByRole("link", { name: /^Compare with the run/ }).click();
  const script = code.getByRole("region", { name: "Changes of train.sh" });
  await expect(script.locator(".removed")).toHaveText([/rate=0.1/]);
  await expect(script.locator(".added")).toHaveText([/rate=0.3/, /exit 1/]);
  await expect(code).toContainText("weights.binThis binary file differs");
  await expect(code.getByRole("region", { name: "Changes of definition" })).toContainText('keep: ["out"]');
  await expect(page.getByRole("application", { name: /^loss: 2 curves/ })).toBeVisible();
  await expect(internals).toHaveCount(0);
  await code.getByText("Internals").click();
  await expect(internals.first()).toBeVisible();

  // This is the answer for a run of a private owner. Equal files need no download, so it does not matter for them.
  const error = { code: "private_owner", message: "cannot access the run" };
  const asked = new Set<string | null>();
  await page.route("**/v1/bundles/**", (route) => {
    asked.add(new URL(route.request().url()).searchParams.get("run"));
    return route.fulfill({ status: 403, json: { error } });
  });
  await page.goto(`/compare?runs=${first},${second},${third}`);
  await expect(code).toContainText("The files differ, but cannot be compared.cannot access the run");
  await expect.poll(() => asked).toEqual(new Set([first, third]));
  await page.getByLabel("Run after the changes").selectOption(second);
  await expect(code).toContainText("The files are the same.");
  const seeds = page.getByRole("region", { name: "Differences" }).getByRole("row", { name: /^seed \d/ });
  await expect(seeds.getByRole("cell")).toHaveText(["1", "2", "2"]);
  await expect(code.locator(".added")).toHaveText([/command: sh train.sh --seed 2/]);
  await expectAccessible(page);
  expect(asked).not.toContain(second);
});

test("the code of runs in place is never called the same", async ({ page }) => {
  const project = folder({ "train.sh": TRAIN });
  const copied = finish(project, "-- sh train.sh");
  const first = finish(project, "--in-place -- sh train.sh");
  shell(project, "sed -i s/0.1/0.3/ train.sh");
  const second = finish(project, "--in-place -- sh train.sh");
  const code = codeOn(page);

  await page.goto(`/compare?runs=${first},${second}`);
  await expect(code).toContainText("The code that ran may differ: both run in place");
  await expect(code).toContainText("The code or its settings have changed");
  await expect(code).not.toContainText("files are the same");
  await page.goto(`/compare?runs=${copied},${first}`);
  await expect(code).toContainText("The files cannot be compared, because they were not stored");
  await expect(code).not.toContainText("(removed)");
});
