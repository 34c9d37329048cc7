import { expectAccessible } from "./axe";
import { type Page, expect, folder, python, shell, test } from "./story";

const PHONE = { width: 390, height: 844 };
const COMMIT = "git init -q; git add .; git -c user.name=story -c user.email=story@example.com commit -qm first";
const TRAIN = `lr=$(echo "$*" | tr -dc 0-9.); printf "1 loss 1\\n2 loss $lr\\n" >> $MESON_METRICS; echo $lr > model.txt`;

const commandOn = (page: Page) => page.locator(".command code").innerText();

/** Promotes the result that the open dialog offers, and returns the model that Python then loads. */
async function promote(page: Page, alias: string): Promise<string> {
  await page.getByLabel("Alias").fill(alias);
  await page.getByRole("button", { name: "Promote", exact: true }).click();
  await expect(page.getByRole("region", { name: alias })).toContainText("this version");
  return shell(folder(), `python3 -c 'import meson; print((meson.alias("${alias}") / "model.txt").read_text())'`);
}

test("a command runs again with its own code and variables, beside a schedule", async ({ page }) => {
  const project = folder({ "show.sh": 'echo "$1 for $TARGET"' });
  shell(project, "TARGET=production mesonctl run --name again --schedule '0 6 1 6 *' -- sh show.sh nightly");
  const first = shell(project, "TARGET=scratch mesonctl run --name again --detach -- sh show.sh experiment");
  shell(project, "TARGET=other mesonctl run --name again -- sh show.sh other");
  for (const expected of ["experiment for scratch", "nightly for production"]) {
    await page.goto(`/runs/${first}`);
    await page.getByRole("button", { name: "Run again…" }).click();
    await expect(page.getByRole("dialog")).toContainText("sh show.sh experiment");
    await expectAccessible(page);
    if (expected.startsWith("nightly")) await page.getByLabel("Use the deployed version").check();
    else await page.getByLabel("Run all steps").check();
    await page.getByRole("button", { name: "Start the run" }).click();
    await expect(page).not.toHaveURL(new RegExp(first));
    await expect(page.getByText(expected)).toBeVisible();
  }
});

test("a single step opens on its curves, log and files", async ({ page }) => {
  const name = "checkpoints/resnet50-imagenet-augmented-cosine-schedule-epoch";
  const script = `${TRAIN}; echo 2 accuracy 0.93 >> $MESON_METRICS; echo trained; mkdir checkpoints; touch ${name}-1.pt`;
  await page.goto(`/runs/${shell(folder({ "train.sh": script }), "mesonctl run --detach -- sh train.sh --lr 0.2")}`);
  const file = page.getByRole("button", { name: `${name}-1.pt` });
  await expect(page.getByRole("figure").filter({ hasText: "accuracy" })).toHaveText("accuracy0.93");
  await expect(page.getByRole("application")).toHaveAccessibleName(/^loss/);
  await expect(page.getByRole("log").getByText("trained")).toBeInViewport();
  await expect(file).toBeInViewport();
  await expect(page.getByRole("heading", { name: "Flow" })).toHaveCount(0);
  expect((await page.getByRole("log").boundingBox())!.width).toBeGreaterThan(1100);
  await expectAccessible(page);

  await page.setViewportSize(PHONE);
  await expect.poll(() => file.evaluate((it) => it.scrollWidth - it.clientWidth)).toBe(0);
});

test("continue a failed script with the shown command, and promote it", async ({ page }) => {
  const project = folder({ "train.sh": `cat rowz.csv || exit\n${TRAIN}`, "rows.csv": "1", ".gitignore": "*.csv" });
  const commit = shell(project, `${COMMIT}; git rev-parse --short=8 HEAD`);
  const failed = shell(project, `mesonctl run --detach --data rows.csv -- sh train.sh --lr 0.2 "it's new"`);
  await page.setViewportSize(PHONE);
  await page.goto(`/runs/${failed}`);
  await expect(page.locator(".why").getByText(/rowz.csv: No such file/)).toBeInViewport();
  await expect(page.locator(".command")).toBeInViewport({ ratio: 1 });
  await expect(page.locator(".origin li").last()).toHaveText(`commit ${commit}`);

  const command = await commandOn(page);
  expect(command).toContain(`--from ${failed}`);
  const printed = shell(project, `sed -i s/rowz/rows/ train.sh; ${command} 2>&1`);
  await page.goto(/\/runs\/\S+/.exec(printed)![0]);
  await expect(page.getByRole("application", { name: /^loss/ })).toBeInViewport({ ratio: 1 });
  await expect(page.locator(".origin")).toContainText(`${commit} with uncommitted changes`);
  await expect(page.locator(".step-view dt").getByText("rows.csv")).toBeVisible();
  await expect(page.getByText(/MESON_|linked_data|workdir/).filter({ visible: true })).toHaveCount(0);
  await page.getByText("Internals").click();
  await expect(
    page
      .locator(".step-view dt")
      .getByText(/^workdir/)
      .first(),
  ).toBeVisible();

  await page.getByRole("button", { name: "Promote…" }).click();
  await page.getByLabel("Alias").fill("mended");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("is not an alias");
  await expectAccessible(page);
  expect(await promote(page, "mended@champion")).toBe("0.2");
});

test("a search opens on its leaderboard, and any trial can be promoted", async ({ page }) => {
  const project = folder({ "train.sh": TRAIN });
  const start = "mesonctl run --detach --name rates";
  const run = shell(project, `${start} --search lr=0.3,0.1,0.15 --minimize loss -- sh train.sh`);
  shell(project, `${start} -- sh train.sh --lr 0.2`);
  await page.goto(`/runs/${run}`);
  await expect(page.locator(".head")).toContainText("succeeded");
  const rows = page.getByRole("table", { name: "Leaderboard" }).locator("tbody tr");
  await expect(rows).toHaveText([/best.*0\.1/, /0\.15/, /0\.3/]);
  await expect(rows.first()).toBeInViewport();
  await expect(page.getByRole("application", { name: /^loss: 3 curves/ })).toBeInViewport({ ratio: 1 });
  await expect(page.locator(".step-view .items")).toHaveText("lr = 0.1");
  const colorsOf = (selector: string, property: "stroke" | "backgroundColor") =>
    page.locator(selector).evaluateAll((all, name) => all.map((it) => getComputedStyle(it)[name]), property);
  const colors = await colorsOf(".leaderboard .swatch", "backgroundColor");
  expect(new Set(colors).size).toBe(3);
  expect(await colorsOf(".all .line", "stroke")).toEqual(colors.toReversed());
  await rows.last().getByRole("button").click();
  await expect(page.locator(".step-view .items")).toHaveText("lr = 0.3");
  await expect(page.locator(".step-view")).toContainText("sh train.sh --lr=0.3");
  await page.getByRole("button", { name: "Promote…" }).click();
  expect(await promote(page, "rates@challenger")).toBe("0.3");

  await page.goto("/runs?workflow=rates&sort=params.lr");
  await expect(page.locator("td.parameters-field.number")).toHaveText(["0.1", "0.2"]);
  await expect(page.getByRole("cell", { name: "--lr 0.2" })).toHaveCount(1);
});

test("page through the calls of a dynamic run, and promote a value", async ({ page }) => {
  await page.goto(`/runs/${python("demo/deepen.py")}`);
  const rows = page.getByRole("table", { name: "Calls" }).locator("tbody tr");
  await expect(rows.first().getByRole("cell")).toHaveText(["1", "fit(depth=2, rate=0.1)", "✓0.5667", /\d (m?s|min)$/]);
  await expect(rows.nth(1)).toContainText('validate(score=0.5667)✓{"auc": 0.5553}');
  await expect(rows.nth(2)).toContainText("fit(depth=4");
  await expect(rows.last()).toBeInViewport();
  await expect(page.getByText("Internals")).toBeVisible();
  await expect(page.getByText(/MESON_|meson\.call|catalog/).filter({ visible: true })).toHaveCount(0);

  await page.getByRole("button", { name: "Last page" }).click();
  await page.reload();
  await expect(rows).toHaveText([/^13fit\(depth=16, rate=0.2\)/]);
  await page.getByRole("spinbutton", { name: "Page" }).fill("1");
  await page.keyboard.press("Enter");
  await rows.nth(1).getByRole("button").click();
  await page.getByRole("button", { name: "Promote…" }).click();
  const load = `python3 -c 'import meson; print(meson.alias("deepen@champion"))'`;
  expect(shell(folder(), `${await commandOn(page)}; ${load}`)).toContain("{'auc': 0.5553");
  await page.getByRole("button", { name: "Back" }).click();

  await page.getByLabel("Only failed calls").click();
  await expect(rows).toHaveText([/^9fit\(depth=32, rate=0.1\)✕ValueError: a tree is too deep/]);
  await rows.getByRole("button").click();
  await expect(page.locator(".step-view .why")).toContainText("a tree is too deep");
});

test("continue a workflow with its parameters, and rank it in all clients", async ({ page }) => {
  const project = folder({
    "flow.py": `import meson
@meson.step
def add(sizes):
    return sum(sizes)
@meson.workflow(dynamic=True)
def summed(sizes: list[int], note: str = "", seed: int = 1):
    return {"test": {"eu": {"new": {"r2": add(sizes) / lenn(note)}}}}
`,
  });
  await page.goto(`/runs/${shell(project, "mesonctl run flow.py -p sizes=1,2 -p 'note=a $b'")}`);
  await expect(page.locator(".run-failure")).toContainText("NameError");
  const printed = shell(project, `sed -i s/lenn/len/ flow.py; ${await commandOn(page)} --wait`);
  await page.goto(`/runs/${printed.split("\n")[0]}`);
  await expect(page.locator(".calls td")).toHaveText(["1", "add(sizes=[1, 2])", "⟲3", "reused"]);

  const name = "workflow.test.eu.new.r2";
  await page.goto(`/runs?workflow=summed&sort=-${name}`);
  await expect(page.getByRole("columnheader", { name })).toHaveAttribute("aria-sort", "descending");
  await expect(page.locator("td.results-field")).toHaveText(["0.75", ""]);
  expect(shell(project, `mesonctl runs --workflow summed --highest ${name}`)).toContain("0.75");
  expect(shell(project, `python3 -c 'import meson; print(meson.list_runs("summed").rows()[0]["${name}"])'`)).toBe(
    "0.75",
  );
});
