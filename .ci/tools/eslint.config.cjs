const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  { files: ["ops/web/**/*.js"], languageOptions: { globals: globals.browser } },
  { ignores: ["ops/web/**"], languageOptions: { globals: { ...globals.node, Bun: "readonly" } } },
];
