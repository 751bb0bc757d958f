/**
 * Makes a bundle of the library begin with `bin/check-node.cjs`. An old Node.js reaches that check
 * only if it can parse and link the whole file.
 */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { BuildOptions, Plugin } from "esbuild";

const root = path.join(import.meta.dirname, "..");

/** A named import of something that a built-in module lacks would fail before any code runs. */
const withoutNamedImports: Plugin = {
  name: "without-named-imports",
  setup({ onEnd }) {
    onEnd(({ metafile }) => {
      for (const name of Object.keys(metafile?.outputs ?? {})) {
        const file = path.join(root, name);
        writeFileSync(file, withNamespaceImports(readFileSync(file, "utf8")));
      }
    });
  },
};

function withNamespaceImports(source: string): string {
  let count = 0;
  return source.replace(/^import (\{[^}]*\}) from ("[\w:/]+");$/gm, (_, names, module) => {
    const whole = `lockdBuiltin${++count}`;
    const bindings = names.replaceAll(" as ", ": ");
    return `import * as ${whole} from ${module}; const ${bindings} = ${whole};`;
  });
}

export function refusingOldNode(options: BuildOptions): BuildOptions {
  const check = readFileSync(path.join(root, "bin/check-node.cjs"), "utf8");
  return {
    ...options,
    // Debian 12 and Ubuntu 24.04 have this version.
    target: "node18",
    banner: { js: `${options.banner?.js ?? ""}\n${check}` },
    plugins: [...(options.plugins ?? []), withoutNamedImports],
  };
}
