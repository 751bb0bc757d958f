import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";
import { expect, onTestFinished, test } from "vitest";
import { ExtensionOffers } from "../../src/client/queue/extension-offers.ts";

const entry = new URL("../../src/embedded/extending-start.ts", import.meta.url);
const say = (word: string): string =>
  `process.getBuiltinModule("node:worker_threads").parentPort.postMessage("${word}");`;

/** Runs the entry, and says when that begins to wait. */
const observedEntry = `
  const { waitAsync } = Atomics;
  Atomics.waitAsync = (...args) => { ${say("waiting")} return waitAsync(...args); };
  import(${JSON.stringify(entry.href)});`;

test.each([
  ["deleted", (file: string) => rm(file)],
  ["replaced", (file: string) => writeFile(file, say("other"))],
])("the thread loads its own program after a deployment has %s it", async (_, deploy) => {
  const directory = await mkdtemp(path.join(tmpdir(), "lockd-thread-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const file = path.join(directory, "program.mjs");
  await writeFile(file, say("own"));
  const offers = new ExtensionOffers();
  const workerData = { offers: offers.memory, program: pathToFileURL(file).href };
  const thread = new Worker(observedEntry, { eval: true, workerData });
  onTestFinished(async () => void (await thread.terminate()));
  expect(await once(thread, "message")).toEqual(["waiting"]);
  await deploy(file);
  offers.markNeeded();
  expect(await once(thread, "message")).toEqual(["own"]);
});
