/**
 * What the order of a client's enqueues costs: enqueues with groups or unique keys, which wait for
 * earlier ones, against the same load without any. Also against another build, by default the last
 * release.
 *
 * node bench/ordered-enqueues.ts [--rounds 3] [--other-build DIRECTORY]; needs `npm run build`
 */
import path from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import type * as Library from "../src/index.ts";
import { scratchDirectory, startLockd } from "./support/children.ts";
import { median, timed } from "./support/median.ts";
import { otherBuildOption, thisCheckout, versionOfBuild } from "./support/options.ts";

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "3" }, ...otherBuildOption },
});

const lanes = 64;

type OptionsOf = (message: number) => Library.EnqueueOptions;

const keyings: Record<string, OptionsOf> = {
  "no group": () => ({}),
  "a group each": (message) => ({ group: `g${message}` }),
  "100 groups": (message) => ({ group: `g${message % 100}` }),
  "one group": () => ({ group: "g" }),
  "one key, replace": () => ({ unique: "k", replace: true }),
};

const loads = [
  { name: "small, gathered", messages: 6_400, bytes: 100, isSpread: false },
  { name: "small, one in each turn", messages: 3_200, bytes: 100, isSpread: true },
  { name: "20 KB", messages: 640, bytes: 20_000, isSpread: false },
];

const server = await startLockd(`disk://${scratchDirectory()}`);

async function clientOf(checkout: string): Promise<Library.Lockd> {
  const entry = pathToFileURL(path.resolve(checkout, "dist/index.js"));
  const library: typeof Library = await import(entry.href);
  return library.createClient({ endpoints: server.url });
}

let queues = 0;

/** Enqueues a second, with 64 under way. */
async function rateOf(client: Library.Lockd, load: (typeof loads)[number], optionsOf: OptionsOf) {
  const queue = `q${queues++}`;
  const payload = "x".repeat(load.bytes);
  let next = 0;
  let turn = Promise.resolve();
  const lane = async (): Promise<void> => {
    while (next < load.messages) {
      const options = optionsOf(next++);
      // As in a web server, where each request has a turn of the event loop for itself.
      if (load.isSpread) {
        turn = turn.then(() => nextTurn());
        await turn;
      }
      await client.enqueue(queue, payload, options);
    }
  };
  const ms = await timed(() => Promise.all(Array.from({ length: lanes }, lane)));
  return (load.messages / ms) * 1_000;
}

const own = await clientOf(thisCheckout);
const otherBuild = values["other-build"];
const other = versionOfBuild(otherBuild) === undefined ? undefined : await clientOf(otherBuild);

for (const load of loads) {
  for (const [name, optionsOf] of Object.entries(keyings)) {
    const rounds = [];
    // The first round warms the compiler up.
    for (let round = 0; round <= Number(values.rounds); round += 1) {
      const plain = await rateOf(own, load, () => ({}));
      const rate = await rateOf(own, load, optionsOf);
      const ofOther = other === undefined ? Number.NaN : await rateOf(other, load, optionsOf);
      if (round > 0) rounds.push({ rate, toPlain: rate / plain, toOther: rate / ofOther });
    }
    const rate = median(rounds.map((one) => one.rate)).toFixed(0);
    const toPlain = median(rounds.map((one) => one.toPlain)).toFixed(2);
    const toOther = median(rounds.map((one) => one.toOther)).toFixed(2);
    const compared = other === undefined ? "" : `, ${toOther} x the other build's client`;
    console.log(`${load.name}, ${name}: ${rate}/s, ${toPlain} x without a group${compared}`);
  }
}
await Promise.all([own.close(), other?.close()]);
await server.stop();
