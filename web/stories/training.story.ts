import type { Route } from "@playwright/test";
import { expectAccessible } from "./axe";
import { Gate, expect, start, test } from "./story";

/** Commits the checkpoint of a shell step. */
const SAVE = "touch $MESON_SAVE; while test -e $MESON_SAVE; do sleep 0.02; done";

test("follow the curve of a training, with its spike, its checkpoint and its cost", async ({ page }) => {
  const gate = new Gate();
  const run = start(`
train = command(title = "Train", run = '''
seq 5000 | awk '{ print $1, "loss", ($1 == 3333 ? 70 : 1 / $1) }' >> $MESON_METRICS
echo weights > $MESON_CHECKPOINT/model; ${SAVE}
${gate.wait}
printf '5001 loss 0\\\\n5002 loss nan\\\\n' >> $MESON_METRICS''')
workflow(name = "spiky", flow = train)
`);
  await page.goto(`/runs/${run}`);
  const figure = page.getByRole("figure");
  await expect(figure).toContainText("at step 5,000");
  await expect(figure).toBeInViewport({ ratio: 1 });
  await expect(page.locator(".training")).toContainText("Last checkpointnumber 1");

  const chart = page.getByRole("application", { name: /^loss/ });
  const { width } = (await chart.boundingBox())!;
  await chart.hover({ position: { x: (2 * width) / 3, y: 10 } });
  await expect(chart).toContainText("70 at step 3,333");
  await expectAccessible(page);

  gate.open();
  await expect(figure).toContainText("1 value is NaN or infinite");
  await page.getByLabel("Log scale").click();
  await expect(figure).toContainText("The log scale leaves out values of 0 or less");
  await expect(figure).toContainText("0.001");
  await expect(page.locator(".time-axis")).toHaveText(/^0 s\d/);
  await expect(page.locator(".cost")).toHaveText("CostShow Cost");
  await page.getByRole("button", { name: "Show Cost" }).click();
  await expect(page.locator(".cost")).toContainText(/Processor used.*reserved\d+\s% unused/);

  // The pool of the stories has no prices.
  const cost = (await (await page.request.get(`/v1/runs/${run}/cost`)).json()) as object;
  await page.route("**/cost", (route) => route.fulfill({ json: { ...cost, cost: 12.5 } }));
  await page.reload();
  await expect(page.locator(".cost .figures")).toContainText("Cost12.5");

  await page.locator(".step-view").getByRole("link", { name: "Train", exact: true }).click();
  await page.getByRole("tab", { name: "Curves" }).click();
  await expect(page.locator(".step-view").getByRole("figure")).toContainText("1 value is NaN or infinite");
});

test("a displaced step names the urgent one, also after its success", async ({ page }) => {
  // Only one agent has this name, and each step needs more than half of its memory.
  const large = `resources = {"cpus": 0.25, "mem": "2500m"}, where = "hostname == 'agent-1'"`;
  const run = start(`
train = command(title = "Train", preemptible = True, priority = -2, ${large}, run = "echo waits; test $MESON_ATTEMPT != 1 || until test -e $MESON_NOTICE; do sleep 0.05; done")
workflow(name = "patient", flow = train)
`);
  await page.goto(`/runs/${run}`);
  await expect(page.getByRole("log")).toContainText("waits");
  const urgent = start(`workflow(name = "urgent", flow = command(name = "serve", run = "true", ${large}))`);
  await expect(page.locator(".head")).toContainText("succeeded");
  await page.reload();
  await expect(page.locator(".training")).toContainText("Priority-2");
  await page.getByRole("link", { name: "serve of urgent" }).click();
  await expect(page).toHaveURL(new RegExp(urgent));
});

test("follow a search, and go from its promoted result back to the curve", async ({ page }) => {
  const gate = new Gate();
  const run = start(`
train = command(title = "Train", outputs = ["net"], resources = {"cpus": 0.25}, files = ["workflow.star"], run = '''
test $MESON_ITEM_LOSS != 2 || ${gate.wait}
echo 1 loss $MESON_ITEM_LOSS >> $MESON_METRICS; ${SAVE}
echo 2 loss 0.5 >> $MESON_METRICS; echo $MESON_ITEM_LOSS > net; echo 'net={"$file": "net"}' >> $MESON_OUTPUT''')
trials = search({"loss": '\${{ [3, "nan", 2] }}'}, do = train, minimize = "loss", max_parallel = 1)
best = best_trial(trials)
workflow(name = "searched", flow = trials >> best >> promote(best.net, "net@champion", name = "promote"))
`);
  const trials = new Promise<Route>((hold) => void page.route("**/iterations?*limit=1000*", hold, { times: 1 }));
  await page.goto(`/runs/${run}/loops/train`);
  const held = await trials;
  await expect(page.getByText("Loading…")).toBeVisible();
  await held.continue();
  const rows = page.getByRole("table", { name: "Leaderboard" }).locator("tbody tr");
  await expect(rows).toHaveText([/^0.*paused/, /^2.*running/, /^1.*diverged/]);
  gate.open();
  await expect(rows).toHaveText([/^2 ★ best.*succeeded0\.5/, /^0.*stopped early/, /^1.*divergedNaN/]);

  const coordinates = page.getByRole("application", { name: /^loss by/ });
  await coordinates.press("ArrowDown");
  await coordinates.press("ArrowDown");
  await expect(coordinates).toContainText("Trial 0, stopped early");
  await coordinates.press("Enter");
  const opened = page.getByRole("dialog", { name: "An iteration of Train" });
  await expect(opened).toContainText("stopped early");
  await expect(opened.getByRole("figure")).toHaveText("loss3");

  await page.goto(`/runs/${run}`);
  await expect(page.locator(".head")).toContainText("succeeded");
  await page.goto("/artifacts/net");
  await expect(page.getByRole("region", { name: "net@champion" })).toContainText("by promote of searched");
  await expect(page.getByRole("link", { name: "train of searched" })).toHaveAttribute("href", /train&iteration=2$/);
  const sources = page.getByRole("navigation", { name: "Sources of this version" });
  await sources.getByRole("link", { name: "Code" }).click();
  await expect(page.getByText("best = best_trial(trials)")).toBeVisible();
  await page.goBack();
  await sources.getByRole("link", { name: "Curves" }).click();
  await expect(page).toHaveURL(/steps\/train\?tab=curves&iteration=2$/);
  await expect(page.getByRole("figure")).toContainText("0.5");
});

test("compare the curves of a loop, and move an alias there and back", async ({ page }) => {
  const fit = (id: string) =>
    start(`
fit = command(run = "for i in 1 2; do echo $i error $MESON_ITEM_N; done >> $MESON_METRICS", resources = {"cpus": 0.25})
pack = command(run = "echo ${id} > $MESON_ARTIFACT_RANKER", produces = artifact("ranker", id = "${id}"))
workflow(name = "ranked", flow = for_each(over = {"n": [1, 2]}, do = fit) >> pack)
`);
  const runs = [fit("old"), fit("new")];
  for (const run of runs) {
    await page.goto(`/runs/${run}`);
    await expect(page.locator(".head")).toContainText("succeeded");
  }
  await expect(page.getByRole("application", { name: /^error: 2 curves/ })).toBeInViewport();
  await page.goto(`/compare?runs=${runs.join()}`);
  await expect(page.getByRole("application", { name: /^error: 4 curves/ })).toBeVisible();

  const alias = page.getByRole("region", { name: "ranker@live" });
  const dialog = page.getByRole("dialog");
  const set = async (name: string) => {
    await dialog.getByLabel("Name after ranker@").fill(name);
    await dialog.getByRole("button", { name: /the alias$/ }).click();
  };
  await page.goto("/artifacts/ranker?version=old");
  await page.getByRole("button", { name: "Set an alias…" }).click();
  await set("no name");
  await expect(dialog.getByRole("alert")).toContainText("is not an alias");
  await expectAccessible(page);
  await set("live");
  await expect(alias).toContainText("this version");
  await page.getByRole("table", { name: "Versions" }).getByRole("button", { name: "new" }).click();
  await page.getByRole("button", { name: "Set an alias…" }).click();
  await set("live");
  await expect(alias).toContainText("this versionnew");
  await alias.getByRole("button", { name: "Go back…" }).click();
  await dialog.getByRole("button", { name: "Move the alias back" }).click();
  await alias.getByRole("button", { name: "History (2)" }).click();
  await expect(alias.getByRole("button", { name: "Go back…" })).toBeHidden();
  await expect(alias.getByRole("listitem")).toHaveText([/^new/, /^old/]);
  await alias.getByRole("button", { name: "Delete…" }).click();
  await dialog.getByRole("button", { name: "Delete the alias" }).click();
  await expect(alias).toBeHidden();

  await page.getByRole("link", { name: "Curves" }).click();
  await expect(page.getByRole("application", { name: /^error: 2 curves/ })).toBeVisible();
});
