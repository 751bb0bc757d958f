/** The table of joins with two engines on one store. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { MemoryBackend, MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { twoEngines } from "./join-engines.ts";
import { describeJoins } from "./join-suite.ts";

describeJoins("two engines in memory", {
  isServed: false,
  open(clock, defer) {
    const backend = new MemoryBackend();
    return twoEngines("mem://", clock, defer, () => new MemoryStore({ backend }));
  },
});

describeJoins("two engines on a directory", {
  isServed: false,
  async open(clock, defer) {
    const directory = await mkdtemp(path.join(tmpdir(), "lockd-suite-"));
    defer(() => rm(directory, { recursive: true, force: true }));
    return twoEngines(`disk://${directory}`, clock, defer);
  },
});
