import { expectAccessible } from "./axe";
import { type Page, expect, folder, shell, start, test } from "./story";

const DOT = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNkYPhfDwAChwGA60e6kgAAAABJRU5ErkJggg==";
/** The content security policy allows requests to the coordinator, so only the sanitizer stops these. */
const BAIT = "/bait";
const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="alert(1)">
  <script>alert(2)</script><image href="${BAIT}"/></svg>`;
const HOSTILE = `<script>alert(3)</script><script src="${BAIT}"></script><img src="${BAIT}" onerror="alert(4)" alt="remote">
  <img srcset="${BAIT} 1x"><a href="javascript:alert(5)">script link</a> <a href="${BAIT}">own link</a>
  <iframe src="${BAIT}"></iframe><object data="${BAIT}"></object><video poster="${BAIT}"></video>${SVG}
  <form action="${BAIT}"><input autofocus onfocus="alert(6)"><button>Send</button></form>
  <meta http-equiv="refresh" content="0;url=${BAIT}"><link rel="stylesheet" href="${BAIT}">
  <style>@import "${BAIT}";</style><table background="${BAIT}"><tr><td>x</td></tr></table>
  <div class="backdrop" style="background: url(${BAIT})" onclick="alert(7)">cover</div>`;

const code = (source: string, ...outputs: object[]) => ({ cell_type: "code", source, execution_count: 1, outputs });
const shown = (data: object) => ({ output_type: "display_data", data });
const notebook = (cells: object[]) => JSON.stringify({ nbformat: 4, nbformat_minor: 5, metadata: {}, cells });
const notebookOn = (page: Page) => page.getByRole("article", { name: "Notebook" });

test("a notebook shows its outputs, runs no script and sends no request", async ({ page, context }) => {
  const baited: string[] = [];
  context.on("request", (request) => request.url().includes(BAIT) && baited.push(request.url()));
  const text = notebook([
    {
      cell_type: "markdown",
      source: [
        "# Prices\n",
        "$a_1 * b_1 * c$ ![pasted](attachment:dot.png) [manual](https://example.com)\n\n",
        HOSTILE,
      ],
      attachments: { "dot.png": { "image/png": DOT } },
    },
    code(
      "frame",
      shown({ "text/html": "<style scoped>th {}</style><table><tr><th>mae</th><td>0.25</td></tr></table>" }),
    ),
    code("plot()", shown({ "image/png": DOT }), shown({ "image/svg+xml": SVG })),
    code("attack()", shown({ "text/html": HOSTILE }), shown({ "application/javascript": "alert(8)" })),
    code("nest()", shown({ "text/html": "<div>".repeat(100_000) })),
    code(
      "fit()",
      ...["10%", "\r100% javascript://%0aalert(9)\n"].map((text) => ({ output_type: "stream", name: "stderr", text })),
      { output_type: "error", traceback: ["\u001b[31mKeyError\u001b[39m: <b>price</b>"] },
    ),
  ]);
  const project = folder({ "prices.ipynb": text });
  const keep = "mkdir out; cp prices.ipynb out; head -c 99 prices.ipynb > out/cut.ipynb";
  const run = shell(project, `mesonctl run --detach -- sh -c '${keep}'`);
  const view = notebookOn(page);

  await page.goto(`/runs/${run}`);
  await page.getByRole("button", { name: "out/cut.ipynb" }).click();
  await expect(page.getByRole("alert")).toContainText("cannot show this notebook: it is not valid JSON");
  await page.getByRole("button", { name: "All files" }).click();
  await page.getByRole("button", { name: "out/prices.ipynb" }).click();
  await expect(view.getByRole("heading", { name: "Prices" })).toBeVisible();

  await page.getByRole("link", { name: "Code", exact: true }).click();
  await page.getByRole("button", { name: "prices.ipynb", exact: true }).click();
  await expect(view).toContainText("$a_1 * b_1 * c$");
  await expect(view.getByRole("row", { name: "mae 0.25" })).toBeVisible();
  await expect(view.getByRole("img", { name: "pasted" })).toHaveJSProperty("naturalWidth", 1);
  await expect(view.getByRole("img", { name: "Output of the cell" }).last()).toHaveJSProperty("naturalWidth", 9);
  await expect(view.locator(".nb-text")).toHaveText(/^100%/);
  await expect(view.locator(".nb-error")).toHaveText("KeyError: <b>price</b>");
  await expect(view.locator(".ansi-red-fg")).toHaveText("KeyError");
  await expect(view).toContainText("This output needs scripts");
  await expect(view).toContainText("The HTML of this output is too large");
  await expect(view.getByRole("link")).toHaveText(["manual"]);
  const active = "script, iframe, object, video, svg, form, input, button, meta, link, style, .backdrop, [style]";
  await expect(view.locator(`${active}, [onclick], [onerror], [srcset], [background]`)).toHaveCount(0);
  for (const name of ["script link", "own link", "cover"]) await view.getByText(name).last().click();
  await expectAccessible(page);
  expect(baited).toEqual([]);
});

test("a notebook of 50 MB opens in pages, and a much larger one is refused", async ({ page }) => {
  // The browser ignores bytes after the end of a PNG.
  const picture = Buffer.concat([Buffer.from(DOT, "base64"), Buffer.alloc(150_000)]).toString("base64");
  const log = { output_type: "stream", name: "stdout", text: "epoch 1: loss 0.25\n".repeat(500_000) + "finished" };
  const plots = Array.from({ length: 200 }, (_, i) => code(`plot(${i})`, shown({ "image/png": picture })));
  const text = notebook([...plots, code("train()", log)]);
  expect(text.length).toBeGreaterThan(50_000_000);
  const file = `${folder({ "large.ipynb": text })}/large.ipynb`;
  const flow = `workflow(name = "large", flow = command(name = "write", outputs = ["book"], run = '''
mv ${file} .; echo 'book={"$file": "large.ipynb"}' >> $MESON_OUTPUT'''))`;
  await page.goto(`/runs/${start(flow)}`);
  await expect(page.getByRole("button", { name: /^Show the notebook of 48/ })).toBeVisible();

  await page.getByRole("link", { name: "large.ipynb" }).click();
  const view = notebookOn(page);
  await expect(view.getByRole("img").first()).toHaveJSProperty("naturalWidth", 1);
  expect(await view.getByRole("img").count()).toBeLessThan(100);
  await page.getByRole("button", { name: "Last page" }).click();
  await expect(view.locator(".nb-text")).toHaveText(/characters are not shown[^]*finished$/);

  const headers = { "Content-Range": `bytes 0-0/${101 * 2 ** 20}` };
  await page.route("**/v1/files/*", (route) => route.fulfill({ status: 206, headers, body: "{" }));
  await page.reload();
  await expect(page.getByRole("alert")).toContainText("it has 101 MiB, and the limit is 100 MiB");
});
