// @ts-check
import { createRequire } from "node:module";

// The linters are installed outside of the sources, where `import` does not look.
const require = createRequire(new URL("../../.tools/lint-node/", import.meta.url));
const globals = require("globals");

export default [
  require("@eslint/js").configs.recommended,
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
];
