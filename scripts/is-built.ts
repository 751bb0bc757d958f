/** Exits with 0 if `dist/` is newer than all it is made from, as it is right after `npm ci`. */
import { globSync, statSync } from "node:fs";
import path from "node:path";
import { helpFile } from "../src/cli/help-page.ts";

const root = path.join(import.meta.dirname, "..");

function changedAt(file: string): number {
  return statSync(path.join(root, file), { throwIfNoEntry: false })?.ctimeMs ?? 0;
}

// Directories count too: they show that a file was removed.
const inputs = globSync(["{src,scripts,bin}/**", "{package,tsconfig}*.json"], { cwd: root });
// The help pages are the last step of a build.
const builtAt = changedAt(helpFile(""));
process.exitCode = inputs.every((file) => changedAt(file) < builtAt) ? 0 : 1;
