import { fileURLToPath } from "node:url";
import { type Page, expect, mesonctl, python } from "./story";

/** A page with realistic data. */
export interface Place {
  name: string;
  path: string;
  /** A text that is visible when the page has its data. */
  shows: string | RegExp;
}

/** Runs the workflows in `demo/` and returns all pages of the interface. More seeds make a larger loop. */
export function prepare(runs = 2, seeds = 2): Place[] {
  for (const name of ["churn", "digits", "import", "lanes", "recommendations", "sweep"]) {
    mesonctl("deploy", fileURLToPath(new URL(`demo/${name}.star`, import.meta.url)));
  }
  const run = (...args: string[]) => mesonctl("run", ...args).split("\n")[0]!;
  run("import-orders");
  const forecast = run("forecast", "--param", `seeds=${seeds}`);
  const review = run("recommendations");
  const graph = run("scores");
  const good = Array.from({ length: runs }, (_, i) => run("churn", "--wait", "--param", `day=2026-12-${10 + i}`)).at(
    -1,
  )!;
  const digits = run("digits");
  const bad = run("churn", "--param", "weeks=12");
  const rates = ["0.1", "0.03", "0.3", "0.01", "0.05", "0.2"].slice(0, Math.ceil(runs / 2));
  const prices = python("demo/prices.py", ...rates).split("\n")[0]!;
  const dynamic = python("demo/deepen.py");
  return [
    { name: "workflows", path: "/workflows", shows: "forecast" },
    { name: "workflow", path: "/workflows/churn", shows: "growth" },
    { name: "calendar", path: "/workflows/recommendations", shows: "in Europe/Berlin" },
    { name: "runs", path: "/runs", shows: "forecast" },
    { name: "experiments", path: "/runs?workflow=prices&sort=fit.mae", shows: "fit.r2" },
    { name: "results", path: `/runs/${prices}`, shows: "Parameters of the run" },
    { name: "table", path: `/runs/${prices}/steps/load`, shows: "20,000 rows" },
    { name: "run", path: `/runs/${review}`, shows: /Publish the model of December/ },
    { name: "graph", path: `/runs/${graph}`, shows: /Use the scores of 2 regions/ },
    { name: "failed-run", path: `/runs/${bad}`, shows: /cannot allocate the feature matrix/ },
    { name: "step", path: `/runs/${good}/steps/train?tab=log`, shows: /epoch 30/ },
    { name: "report", path: `/runs/${good}/steps/train?tab=report`, shows: "Churn in the next month" },
    { name: "loop", path: `/runs/${forecast}/loops/fit`, shows: /All done/ },
    { name: "search", path: `/runs/${digits}/loops/train`, shows: /\d+ stopped early/ },
    { name: "search-run", path: `/runs/${digits}`, shows: /\d+ stopped early/ },
    { name: "calls", path: `/runs/${dynamic}`, shows: /^ValueError: a tree/ },
    { name: "curves", path: `/runs/${digits}?step=train&tab=curves`, shows: /at step \d+/ },
    { name: "alias", path: "/artifacts/digits", shows: "digits@champion" },
    { name: "code", path: `/runs/${digits}/code?step=train`, shows: /Imitates a training/ },
    { name: "compare", path: `/compare?runs=${good},${bad}`, shows: "weeks" },
    { name: "attention", path: "/attention", shows: /Publish the model of December/ },
    { name: "artifacts", path: "/artifacts", shows: "churn_scores" },
    { name: "artifact", path: "/artifacts/churn_scores", shows: "segment" },
    { name: "pools", path: "/pools", shows: /^default/ },
    { name: "cluster", path: "/cluster", shows: "leader" },
  ];
}

/** Opens a page and waits for its data. */
export async function visit(page: Page, { path, shows }: Place) {
  await page.goto(path);
  await expect(page.getByText(shows).filter({ visible: true }).first()).toBeVisible();
}
