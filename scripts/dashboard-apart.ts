import type { Plugin } from "esbuild";

/** The dashboard's entry point; its imports stay out of every other bundle. */
const entry = /\/tui\/main\.tsx$/;

/** Makes a bundle load the built dashboard on demand from a separate file. */
export function dashboardApart(file: string): Plugin {
  return {
    name: "dashboard-apart",
    setup({ onResolve }) {
      onResolve({ filter: entry }, ({ kind }) =>
        kind === "dynamic-import" || kind === "require-call"
          ? { path: file, external: true }
          : undefined,
      );
    },
  };
}

/** Code loaded with cached bytecode cannot use `import()`, so this small file does it instead. */
export const loadDashboard = `exports.runDashboard = async (...words) =>
  (await import("./dashboard.js")).runDashboard(...words);
`;

/** Stubs out react-devtools-core, which Ink imports but is neither installed nor needed. */
export const withoutDevtools: Plugin = {
  name: "without-devtools",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^react-devtools-core$/ }, ({ path }) => ({ path, namespace: "none" }));
    onLoad({ filter: /.*/, namespace: "none" }, () => ({ contents: "export default {};" }));
  },
};
