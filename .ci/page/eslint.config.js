import js from "@eslint/js";

export default [
  js.configs.recommended,
  // The type checker reports undefined names, and knows those of a browser.
  { rules: { "no-undef": "off", eqeqeq: ["error", "smart"], "prefer-const": "error" } },
];
