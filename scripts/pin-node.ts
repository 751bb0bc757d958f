/**
 * Rewrites `bin/node-pins.json`: for each system, the newest release that the registry has in the
 * line of Node.js that lockd is developed on. Fails if a system lacks the release in
 * `package.json`, because `npm ci` would fail there. Run `node scripts/pin-node.ts`.
 */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import path from "node:path";
import pins from "../bin/node-pins.json" with { type: "json" };
import manifest from "../package.json" with { type: "json" };

interface Release {
  readonly version: string;
  readonly "dist.integrity": string;
}

const developed = manifest.devDependencies.node;
const [major] = developed.split(".");
for (const pin of Object.values(pins)) {
  const words = ["view", `${pin.package}@${major}`, "version", "dist.integrity", "--json"];
  const releases = [
    JSON.parse(execFileSync("npm", words, { encoding: "utf8" })) as Release[],
  ].flat();
  if (!releases.some(({ version }) => version === developed)) {
    throw new Error(`there is no ${pin.package}@${developed}; choose another in package.json`);
  }
  const [newest] = releases.sort((one, other) =>
    other.version.localeCompare(one.version, "en", { numeric: true }),
  );
  if (newest === undefined) throw new Error(`there is no ${pin.package}@${major}`);
  Object.assign(pin, { version: newest.version, integrity: newest["dist.integrity"] });
}
const file = path.join(import.meta.dirname, "../bin/node-pins.json");
writeFileSync(file, `${JSON.stringify(pins, undefined, 2)}\n`);
