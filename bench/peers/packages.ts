/**
 * The npm packages that lockd's library is compared with. They are installed beside the tests'
 * services, so that the project does not depend on them.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";
import type { Service } from "./services.ts";

const versions = {
  redlock: "4.2.0",
  ioredis: "6.2.0",
  bullmq: "6.9.0",
  "graphile-worker": "0.18.0",
} as const;

const { TEST_SERVICES = path.join(import.meta.dirname, "../../tmp/services") } = process.env;
const prefix = path.resolve(TEST_SERVICES, "bench-packages");

function isInstalled([name, version]: readonly [string, string]): boolean {
  const file = path.join(prefix, "node_modules", name, "package.json");
  return existsSync(file) && JSON.parse(readFileSync(file, "utf8")).version === version;
}

/** Installs the packages, if necessary, before the service starts. */
export function withPackages(service: Service): Service {
  return () => {
    const wanted = Object.entries(versions);
    if (!wanted.every(isInstalled)) {
      mkdirSync(prefix, { recursive: true });
      const flags = ["--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
      const names = wanted.map(([name, version]) => `${name}@${version}`);
      execFileSync("npm", ["install", "--prefix", prefix, ...flags, ...names], {
        stdio: "inherit",
      });
    }
    return service();
  };
}

/** The caller declares the part of the package that it uses. */
export function peerPackage<Exports>(name: keyof typeof versions): Exports {
  return createRequire(path.join(prefix, "package.json"))(name) as Exports;
}
