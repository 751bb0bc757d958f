/** The parts of a release that write its fixture. */
import { globSync } from "node:fs";
import path from "node:path";
import type { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import type { LocalLockd } from "../../../src/embedded/local-lockd.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import type { openLockd } from "../../../src/index.ts";
import type { SystemClock } from "../../../src/platform/clock.ts";
import type { systemRandom } from "../../../src/platform/random.ts";
import type { readCredentials } from "../../../src/security/client-credentials.ts";
import type { openStore } from "../../../src/storage/open.ts";
import { checkoutOf, type Release } from "../../support/releases.ts";

export interface ReleasedCode {
  readonly release: Release;
  readonly program: string;
  readonly Engine: typeof Engine;
  readonly HttpLockd: typeof HttpLockd;
  readonly LocalLockd: typeof LocalLockd;
  readonly SystemClock: typeof SystemClock;
  readonly openLockd: typeof openLockd;
  readonly openStore: typeof openStore;
  readonly readCredentials: typeof readCredentials;
  readonly systemRandom: typeof systemRandom;
}

/** Patterns, because the files have moved between releases. */
const sources = [
  "**/{http,local}-lockd.ts",
  "{host,platform}/{clock,random}.ts",
  "engine/engine.ts",
  "security/client-credentials.ts",
  "storage/open.ts",
  "index.ts",
];

export async function loadRelease(release: Release): Promise<ReleasedCode> {
  const checkout = await checkoutOf(release);
  const files = globSync(sources, { cwd: path.join(checkout, "src") });
  const modules = await Promise.all(files.map((file) => import(path.join(checkout, "src", file))));
  return Object.assign({}, ...modules, { release, program: path.join(checkout, "bin/lockd.js") });
}
