// Writes a compressed copy beside each file of `dist`, which `mesond` sends to browsers.
import { readFileSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { brotliCompressSync, constants } from "node:zlib";

const folder = join(import.meta.dirname, "../dist");
for (const name of readdirSync(folder, { recursive: true })) {
  const path = join(folder, name);
  if (!/\.(html|js|css|svg|json)$/.test(name) || !statSync(path).isFile()) continue;
  const content = readFileSync(path);
  const params = { [constants.BROTLI_PARAM_MODE]: constants.BROTLI_MODE_TEXT };
  const compressed = brotliCompressSync(content, { params });
  if (compressed.length < content.length) writeFileSync(`${path}.br`, compressed);
}
