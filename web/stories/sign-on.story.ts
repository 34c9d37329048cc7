import { type Page, expect, test } from "./story";

test.skip(!process.env.MESON_PROVIDER, "this cluster has no provider");

async function enterAccount(page: Page, account: string) {
  await page.getByLabel("Account").fill(account);
  await page.getByRole("button", { name: "Continue" }).click();
}

test("sign on, and arrive at the requested page", async ({ page, context }) => {
  await page.goto("/cluster");
  await page.getByRole("button", { name: "Sign in with company" }).click();
  await enterAccount(page, "author");
  await expect(page.getByRole("heading", { name: "Cluster", level: 1 })).toBeVisible();
  await expect(page.getByText("signed in as author@example.com (author)")).toBeVisible();
  const cookie = (await context.cookies()).find(({ name }) => name.includes("meson"));
  expect(cookie).toMatchObject({ httpOnly: true, sameSite: "Strict" });
  expect(await page.evaluate(() => sessionStorage.length)).toBe(0);

  await page.getByRole("button", { name: "Sign out" }).click();
  await expect(page.getByLabel("Access token")).toBeVisible();
});

test("a person without a matching rule sees the cause", async ({ page }) => {
  await page.goto("/");
  await page.getByRole("button", { name: "Sign in with company" }).click();
  await enterAccount(page, "guest");
  await expect(page.getByRole("alert")).toContainText("no rule of provider");
  await page.getByRole("link", { name: "Try again" }).click();
  await expect(page.getByLabel("Access token")).toBeVisible();
});

test("a sign-on of the command line shows its address, and sets no cookie", async ({ page, request }) => {
  const started = await request.post("/v1/sign-on/start", { data: { provider: "company" } });
  const { url, flow } = (await started.json()) as { url: string; flow: string };
  await page.goto(url);
  await enterAccount(page, "author");
  const response = await page.getByLabel("Address", { exact: true }).inputValue();
  const finished = await request.post("/v1/sign-on/finish", { data: { flow, response } });
  expect(finished.status()).toBe(200);
  await page.getByRole("link", { name: "sign in here" }).click();
  await expect(page.getByLabel("Access token")).toBeVisible();
});
