/** `power.ts STEP...`: one boot of the power cuts. */
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import type { Finding } from "./power-client.ts";
import { check, Script, sh } from "./shell.ts";

/** Each has a disk of its own, because one store's sync would also save the files of another. */
const stores = [
  { device: "ubdc", fileSystem: "ext4", kind: "served" },
  { device: "ubdd", fileSystem: "ext4", kind: "inline" },
  { device: "ubde", fileSystem: "ext4", kind: "shared" },
  { device: "ubdf", fileSystem: "xfs", kind: "served" },
  { device: "ubdg", fileSystem: "xfs", kind: "inline" },
  { device: "ubdh", fileSystem: "xfs", kind: "shared" },
].map((store, at) => ({ ...store, name: `${store.fileSystem}-${store.kind}`, port: 9400 + at }));

const servers: Script[] = [];
const places: string[] = [];

/** The kernel is kept from writing anything by itself, so only what lockd syncs is safe. */
async function mountAll(): Promise<void> {
  await sh(`modprobe xfs
    sysctl vm.dirty_writeback_centisecs=0 vm.dirty_background_ratio=70 vm.dirty_ratio=80
    sysctl fs.xfs.xfssyncd_centisecs=360000`);
  for (const { device, fileSystem, name } of stores) {
    const options = fileSystem === "ext4" ? "commit=3600" : "logbsize=256k";
    await sh(`mount --mkdir -t ${fileSystem} -o ${options} /dev/${device} /mnt/${name}`);
  }
}

/** Starts the servers, and notes where a client finds each store. */
async function serve(launcher: readonly string[] = []): Promise<void> {
  places.length = 0;
  for (const { name, kind, port } of stores) {
    const url = `disk:///mnt/${name}/store${kind === "shared" ? "?shared=1" : ""}`;
    places.push(`'${name},${kind === "served" ? `http://127.0.0.1:${port}` : url}'`);
    if (kind !== "served") continue;
    const flags = `--store ${url} --listen 127.0.0.1:${port} --qrf-disabled --drain-grace 0s`;
    const server = new Script(`exec lockd serve ${flags}`, launcher);
    servers.push(server);
    await server.until(`the server of ${name}`, () => server.stderr.includes('"active":true'));
  }
}

function client(task: string, launcher?: readonly string[]): Script {
  return new Script(
    `node test/systems/guest/power-client.ts ${task} ${places.join(" ")}`,
    launcher,
  );
}

async function find(notes: "synced" | "unsynced"): Promise<Finding[]> {
  const findings: Finding[] = JSON.parse(await client(`find ${notes}`).ends());
  assert.equal(findings.length, stores.length);
  for (const { name, acknowledged, lost } of findings) {
    console.log(`          ${name}: ${lost.length} of ${acknowledged} ${notes} writes lost`);
    assert(acknowledged > 0);
  }
  return findings;
}

async function cutPowerUnder(writer: Script): Promise<void> {
  await writer.until("writes to each store", () => writer.lines.length === stores.length);
  console.log("          power cut");
  appendFileSync("/exchange/outcome", "power cut\n");
  await writer.ends("the power cut");
}

const steps: Record<string, () => Promise<unknown>> = {
  async create() {
    for (const { device, fileSystem } of stores) await sh(`mkfs.${fileSystem} -q /dev/${device}`);
    await mountAll();
    await serve();
  },

  write: () => cutPowerUnder(client("keep-writing synced")),

  find: () =>
    check("every store opens, and has all that it acknowledged", async () => {
      await mountAll();
      await serve();
      for (const { lost } of await find("synced")) assert.deepEqual(lost, []);
    }),

  /** The stores are made with syncs, so that the control cannot fail for lack of a store. */
  async "write-unsynced"() {
    await client("write synced").ends();
    for (const server of servers) server.signal("SIGTERM");
    for (const server of servers) await server.ends();
    await sh("sync");
    await serve(["eatmydata"]);
    await cutPowerUnder(client("write-and-wait unsynced", ["eatmydata"]));
  },

  "find-losses": () =>
    check("without syncs, every store loses writes that it acknowledged", async () => {
      await mountAll();
      await serve();
      for (const { lost } of await find("synced")) assert.deepEqual(lost, []);
      for (const { name, lost } of await find("unsynced")) assert.notDeepEqual(lost, [], name);
    }),
};

for (const name of process.argv.slice(2)) await (steps[name] ?? assert.fail(`no step ${name}`))();
process.exit();
