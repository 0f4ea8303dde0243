// ESLint's recommended rules, for the scripts in our pages and the Node.js programs of the tests.
const js = require("@eslint/js");
const globals = require("globals");

// Keeps only the line breaks of the markup, so that messages have the line numbers of the page.
const scriptsOfPage = {
  preprocess: (page) => [
    page.replace(/(^|<\/script>).*?(<script[^>]*>|$)/gs, (markup) => markup.replace(/./g, "")),
  ],
  postprocess: (messages) => messages.flat(),
};

module.exports = [
  js.configs.recommended,
  { files: ["**/*.js"], languageOptions: { sourceType: "commonjs", globals: globals.node } },
  { files: ["**/*.mjs"], languageOptions: { globals: globals.node } },
  {
    files: ["**/*.html"],
    processor: scriptsOfPage,
    languageOptions: { sourceType: "script", globals: globals.browser },
  },
];
