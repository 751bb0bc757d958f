import { execFileSync } from "node:child_process";
import path from "node:path";

const root = path.join(import.meta.dirname, "../..");

/** The binary of a major version, installed from npm if it is missing. */
export function installedNode(major: string): string {
  const script = path.join(root, "scripts/service.sh");
  execFileSync(script, ["install", `node-${major}`], { stdio: "inherit" });
  const home = process.env.TEST_SERVICES || path.join(root, "tmp/services");
  return path.resolve(home, `node-${major}/node_modules/node/bin/node`);
}
