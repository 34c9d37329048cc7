import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expectAccessible } from "./axe";
import { deploy, expect, folder, mesonctl, test } from "./story";

// Here, each time of the schedule is on the day before.
test.use({ timezoneId: "America/Los_Angeles" });

test("fill the days of a nightly job, repeat one, and find the champion", async ({ page }) => {
  const ratings = folder();
  const write = (day: number, text: string): void => {
    mkdirSync(join(ratings, `2026-03-0${day}`), { recursive: true });
    writeFileSync(join(ratings, `2026-03-0${day}`, "part"), text);
  };
  deploy(
    `
rate = param(default = 0.1)
data = external("${ratings}/\${{ run.day }}", name = "data", wait = "1h", retry_delay = "1s")
fit = command(run = "sh fit.sh \${{ data.data }}", files = ["fit.sh"], produces = artifact("taste", id = "\${{ run.id }}"))
workflow(name = "nights", params = [rate], flow = data >> fit >> promote(fit.taste, "taste@champion", name = "promote"),
         schedule = cron("30 0 * * *", timezone = "Europe/Berlin"))
`,
    { "fit.sh": 'cp "$1/part" "$MESON_ARTIFACT_TASTE"; echo 1 error "$(cat "$1/part")" >> "$MESON_METRICS"' },
  );
  const dialog = page.getByRole("dialog");
  const click = (name: string | RegExp): Promise<void> => page.getByRole("button", { name }).click();
  const day = (number: number, state: string): ReturnType<typeof page.getByRole> =>
    page.getByRole("button", { name: new RegExp(`^${number} Mar 2026, 00:30 \\+01:00: ${state}`) });
  const calendar = "/workflows/nights?from=2026-03-01&to=2026-03-31";
  const count = async (first: number, last: number): Promise<void> => {
    await click("Backfill…");
    await dialog.getByLabel("First day").fill(`2026-03-0${first}`);
    await dialog.getByLabel("Last day").fill(`2026-03-0${last}`);
    await click("Count the runs");
  };

  write(1, "0.5");
  await page.goto("/workflows/nights?from=2026-04-01&to=2026-04-30");
  await click("Earlier");
  await count(1, 3);
  await click("Start 3 runs");
  await expect(dialog).toContainText("will start 3 runs");
  await click("Done");
  await day(2, "running").click();
  await dialog.getByRole("link").click();
  await expect(page.locator(".head")).toContainText("for 2 Mar 2026, 00:30 +01:00");
  await expect(page.locator(".step-view .chip")).toContainText("waits for data");
  await page.goto(calendar);
  await click(/^Stop backfill/);
  await expect(page.getByText("The backfill starts no more runs")).toBeVisible();
  await expect(page.getByRole("button", { name: /^Stop backfill/ })).toBeHidden();
  write(2, "0.25");
  await expect(day(2, "succeeded")).toBeVisible();
  await count(1, 2);
  await expect(dialog).toContainText(/To start0 To skip2 \(2 succeeded\)/);
  await expectAccessible(page);
  await click(/^Back$/);

  write(1, "0.125");
  await click("Find stale days");
  await expect(day(1, "stale, .* has changed")).toBeVisible();
  await expectAccessible(page);
  await day(1, "stale").click();
  await click("Repeat the run");
  await day(1, "succeeded").click();
  await expect(day(3, "missing")).toBeAttached();
  const repeat = (await dialog.getByRole("link").textContent())!;

  // The repeat of an earlier day has stored its version, and left the champion in place.
  await page.goto("/artifacts?search=taste@champ");
  await page.getByRole("link", { name: "taste" }).click();
  await expect(page.getByText(`The newer version ${repeat} is not live`)).toBeVisible();
  await expect(page.locator(".record")).toContainText("2 Mar 2026, 00:30 +01:00");
  await page.goto(`/runs/${repeat}`);
  await click("Promote…");
  await dialog.getByRole("button", { name: "Promote" }).click();
  await expect(page.getByRole("region", { name: "taste@champion" })).toContainText(`this version${repeat}`);

  await page.goto(`/runs/${repeat}`);
  await click("Run again…");
  await expect(dialog).toContainText("the time 1 Mar 2026, 00:30 +01:00");
  await click("Start the run");
  await expect(page).not.toHaveURL(new RegExp(repeat));
  await expect(page.locator(".head")).toContainText(/succeeded.*for 1 Mar 2026/);

  mesonctl("delete", repeat);
  await page.goto(`/artifacts/taste?version=${repeat}`);
  await expect(page.locator(".record")).toContainText(/1 Mar 2026.*rate 0.1.*2026-03-01 version.*error0.125/);
  await expectAccessible(page);
  await page.getByRole("link", { name: "Show the files" }).click();
  await page.getByRole("button", { name: "fit.sh" }).click();
  await expect(page.getByText("MESON_ARTIFACT_TASTE")).toBeVisible();
  mesonctl("workflow", "delete", "nights");
});
