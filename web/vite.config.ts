import { gzipSync } from "node:zlib";
import react from "@vitejs/plugin-react";
import { defineConfig, type Plugin } from "vite";

const MAX_PAGE_KIB = 200;
const coordinator = process.env.MESON_URL ?? "http://127.0.0.1:7070";

/** A coordinator accepts changes only from its own pages. */
const PROXY = { target: coordinator, changeOrigin: true, headers: { origin: coordinator } };

/** `mesond` sends the same policy. */
const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:; connect-src 'self'; worker-src 'self'";

/** Fails the build if the first visit of a page loads too much. */
function checkPageSizes(): Plugin {
  return {
    name: "check-page-sizes",
    apply: "build",
    generateBundle(_, bundle) {
      const size = (name: string) => {
        const file = bundle[name];
        return file ? gzipSync(file.type === "chunk" ? file.code : file.source).length : 0;
      };
      const addFiles = (name: string, files: Set<string>) => {
        const chunk = bundle[name];
        if (files.has(name) || chunk?.type !== "chunk") return files;
        files.add(name);
        chunk.viteMetadata?.importedCss.forEach((css) => files.add(css));
        chunk.imports.forEach((imported) => addFiles(imported, files));
        return files;
      };
      const chunks = Object.values(bundle).filter((file) => file.type === "chunk");
      const entry = chunks.find((chunk) => chunk.isEntry);
      if (!entry) return;
      for (const page of chunks.filter((chunk) => chunk.facadeModuleId?.includes("/src/pages/"))) {
        const files = addFiles(page.fileName, addFiles(entry.fileName, new Set()));
        const kib = Math.ceil([...files].reduce((sum, name) => sum + size(name), 0) / 1024);
        this.info(`${page.name}: ${kib} KiB compressed`);
        if (kib > MAX_PAGE_KIB) this.error(`page ${page.name} loads ${kib} KiB; the limit is ${MAX_PAGE_KIB} KiB`);
      }
    },
  };
}

export default defineConfig({
  plugins: [react(), checkPageSizes()],
  server: { proxy: { "/v1": PROXY, "/health": PROXY } },
  preview: { headers: { "Content-Security-Policy": POLICY } },
  // The content security policy allows data URLs only for images.
  // Only the code that draws charts is large. Pages load it later, and `checkPageSizes` watches the rest.
  build: { assetsInlineLimit: 0, modulePreload: { polyfill: false }, chunkSizeWarningLimit: 900 },
  worker: { format: "es" },
});
