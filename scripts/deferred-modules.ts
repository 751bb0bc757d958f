import { createRequire } from "node:module";
import type { Plugin } from "esbuild";

const builtin = createRequire(import.meta.url);

/** Built-in modules that are loaded on the first call, each with the load time this saves. */
const late = new Map<string, () => string>([
  // 3 ms
  ["node:crypto", () => lateFunctions("node:crypto")],
  // 2 ms
  ["node:child_process", () => lateFunctions("node:child_process")],
  // 1 ms
  ["node:fs/promises", () => lateFunctions("node:fs/promises")],
  ["node:timers/promises", () => lateFunctions("node:timers/promises")],
  // 1 ms. Worker threads have their own bundles, so this one always runs in the main thread.
  [
    "node:worker_threads",
    () =>
      "export const isMainThread = true;" +
      'export function Worker(...words) { return new (require("node:worker_threads").Worker)' +
      "(...words); }",
  ],
]);

/** Classes that can be deferred, because nothing extends them or tests for them. */
const constructedOnly = new Set(["X509Certificate"]);

/** Exports only those and plain functions; importing another class or a value fails the build. */
function lateFunctions(name: string): string {
  const members = Object.entries(builtin(name) as Record<string, unknown>);
  const names = members.flatMap(([member, value]) =>
    typeof value === "function" && /^[a-z]/.test(member) ? [member] : [],
  );
  const load = `let loaded; const load = () => (loaded ??= require("${name}"));`;
  return [
    load,
    ...names.map((member) => `export const ${member} = (...words) => load().${member}(...words);`),
    ...members
      .filter(([member]) => constructedOnly.has(member))
      .map(([it]) => `export function ${it}(...words) { return new (load().${it})(...words); }`),
  ].join("\n");
}

/**
 * Modules that the command line's dependencies load at start-up but rarely use. Each is replaced by
 * a stub with the same members, which loads the real module when called.
 */
const deferred: readonly {
  /** The importing file. */
  readonly from: RegExp;
  /** The import specifier, as written there. */
  readonly name: string;
  readonly contents: string;
}[] = [
  {
    from: /@oclif\/core\/lib\/errors\/index\.js$/,
    name: "./handle",
    contents:
      'exports.handle = async (error) => (await import("@oclif/core/handle")).handle(error);',
  },
  {
    from: /@oclif\/core\/lib\/logger\.js$/,
    name: "debug",
    // Loaded only if DEBUG is set, the variable that the package itself reads.
    contents:
      'module.exports = process.env.DEBUG ? require("debug/src/index.js") ' +
      ": () => Object.assign(() => {}, { enabled: false });",
  },
  {
    from: /@oclif\/core\/lib\/parser\/parse\.js$/,
    name: "node:readline",
    contents:
      "exports.createInterface = (...options) => " +
      'require("node:readline").createInterface(...options);',
  },
  {
    from: /@oclif\/core\/lib\/util\/fs\.js$/,
    name: "node:fs/promises",
    contents:
      'for (const name of ["readFile", "stat"]) ' +
      'exports[name] = (...words) => require("node:fs/promises")[name](...words);',
  },
  {
    from: /@oclif\/core\/lib\/errors\/errors\/(cli|pretty-print)\.js$/,
    name: "wrap-ansi",
    contents: 'module.exports = (...words) => require("wrap-ansi")(...words);',
  },
  {
    from: /@oclif\/core\/lib\/errors\/errors\/cli\.js$/,
    name: "../../ux/theme",
    contents: 'exports.colorize = (...words) => require("../../ux/theme").colorize(...words);',
  },
  {
    from: /@oclif\/core\/lib\/parser\/errors\.js$/,
    name: "../ux/theme",
    contents: 'exports.colorize = (...words) => require("../ux/theme").colorize(...words);',
  },
  {
    from: /@oclif\/core\/lib\/flags\.js$/,
    name: "./help",
    contents:
      'exports.loadHelpClass = (config) => require("@oclif/core/help").loadHelpClass(config);',
  },
  {
    from: /@oclif\/core\/lib\/parser\/help\.js$/,
    name: "../ux",
    contents: 'exports.colorize = (...text) => require("@oclif/core/ux").colorize(...text);',
  },
  {
    from: /@oclif\/core\/lib\/ux\/supports-color\.js$/,
    name: "supports-color",
    contents:
      'for (const stream of ["stdout", "stderr"]) ' +
      'Object.defineProperty(exports, stream, { get: () => require("supports-color")[stream] });',
  },
  // The wire hands `ws` a socket that is encrypted already, and never compresses.
  { from: /\/ws\/lib\/websocket\.js$/, name: "https", contents: "" },
  { from: /\/ws\/lib\/websocket\.js$/, name: "tls", contents: "" },
  { from: /\/ws\/lib\/permessage-deflate\.js$/, name: "zlib", contents: "" },
];

/** Rarely needed, so loaded from node_modules; they would make up most of the bundle. */
const rare = /^(@oclif\/core(\/(handle|help|ux))?|undici)$/;

/** Keeps modules that ordinary commands do not need out of the start-up path. */
export const deferredModules: Plugin = {
  name: "deferred-modules",
  setup({ onResolve, onLoad, onEnd }) {
    onResolve({ filter: rare }, ({ path }) => ({ path, external: true }));
    onResolve({ filter: /^node:/ }, ({ path, kind }) =>
      // Not for `require`: its result is destructured at once, so each package would need a stub.
      kind === "import-statement" && late.has(path) ? { path, namespace: "late" } : undefined,
    );
    onLoad({ filter: /.*/, namespace: "late" }, ({ path }) => ({
      contents: late.get(path)?.() ?? "",
    }));
    const met = new Set<string>();
    onResolve({ filter: /.*/ }, ({ path, importer }) => {
      const isMeant = deferred.some(({ from, name }) => name === path && from.test(importer));
      if (!isMeant) return undefined;
      met.add(path);
      return { path, namespace: "deferred", pluginData: importer };
    });
    onEnd(() => {
      const text = deferred.filter(({ name }) => !met.has(name)).map(({ name }) => name);
      return { errors: text.map((name) => ({ text: `nobody loads ${name} any more` })) };
    });
    onLoad({ filter: /.*/, namespace: "deferred" }, ({ path, pluginData }) => {
      const importer = String(pluginData);
      const contents = deferred.find(({ name }) => name === path)?.contents ?? "";
      return { contents, resolveDir: importer.slice(0, importer.lastIndexOf("/")) };
    });
  },
};

/**
 * An old Node.js refuses to load an ES module that imports a name it lacks. Deferring these imports
 * lets the library load and report that it needs a newer version.
 */
export const loadedByOldNode: Plugin = {
  name: "loaded-by-old-node",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^node:(crypto|zlib)$/ }, ({ path, kind }) =>
      kind === "import-statement" ? { path, namespace: "late" } : undefined,
    );
    onLoad({ filter: /.*/, namespace: "late" }, ({ path }) => ({ contents: lateFunctions(path) }));
  },
};
