import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import type { Plugin } from "esbuild";

const packageFile = createRequire(import.meta.url).resolve("better-sqlite3/package.json");
const { version } = JSON.parse(readFileSync(packageFile, "utf8")) as { readonly version: string };

/** Uses the bundled copy, unless the installed package is of another version than the build's. */
const whole = `
const installed = require.resolve("better-sqlite3/package.json");
const { version } = JSON.parse(require("node:fs").readFileSync(installed, "utf8"));
module.exports = version === ${JSON.stringify(version)}
  ? require("better-sqlite3")
  : require(require.resolve("better-sqlite3"));
`;

/** Loads the native binding from the installed package. */
const binding = `
const path = require("node:path");
const directory = path.dirname(require.resolve("better-sqlite3/package.json"));
exports.getBinding = require(path.join(directory, "lib", "binding.js")).getBinding;
`;

/**
 * Bundles the JavaScript of better-sqlite3, which saves inline commands 3 ms of resolving a dozen
 * files. The native code stays where it is installed.
 */
export const sqliteInside: Plugin = {
  name: "sqlite-inside",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^better-sqlite3$/ }, ({ path, namespace, resolveDir }) =>
      namespace === "sqlite" ? undefined : { path, namespace: "sqlite", pluginData: resolveDir },
    );
    onResolve({ filter: /^\.\/binding$/ }, ({ path, importer, resolveDir }) =>
      /better-sqlite3\/lib\/index\.js$/.test(importer)
        ? { path, namespace: "sqlite", pluginData: resolveDir }
        : undefined,
    );
    onLoad({ filter: /.*/, namespace: "sqlite" }, ({ path, pluginData }) => ({
      contents: path === "./binding" ? binding : whole,
      resolveDir: String(pluginData),
    }));
  },
};
