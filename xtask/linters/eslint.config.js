// `cargo xtask verify` runs ESLint in the project's folder, so the patterns start there.
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import typescript from "typescript-eslint";

export default defineConfig(
  {
    files: ["**/*.{ts,tsx,mts,cts}"],
    extends: [js.configs.recommended, typescript.configs.recommended],
    rules: {
      eqeqeq: ["error", "always", { null: "ignore" }],
      "@typescript-eslint/explicit-module-boundary-types": "error",
    },
  },
  {
    // These rules need the types, which `web/tsconfig.json` describes.
    files: ["web/{src,stories}/**/*.{ts,tsx}"],
    extends: [typescript.configs.recommendedTypeCheckedOnly],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: process.cwd() } },
  },
);
