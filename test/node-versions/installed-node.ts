import { execFileSync } from "node:child_process";
import path from "node:path";
import { serviceScript, servicesHome } from "../support/services.ts";

/** The binary of a major version, installed from npm if it is missing. */
export function installedNode(major: string): string {
  execFileSync(serviceScript, ["install", `node-${major}`], { stdio: "inherit" });
  return path.join(servicesHome, `node-${major}/node_modules/node/bin/node`);
}
