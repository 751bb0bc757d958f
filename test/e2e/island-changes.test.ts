/** Three identical hosts run the packed package, and their cluster changes during transfers. */
import path from "node:path";
import { expect, test } from "vitest";
import { installedProgram } from "../deploy/shipped.ts";
import { IslandsGuide } from "../docs/islands-guide.ts";
import type { Host } from "../support/hosts.ts";
import { until } from "../support/until.ts";

type Island = "eu" | "us" | "ap";

/** Moves one unit after another between two accounts, which have the same key on two islands. */
class Transfers {
  readonly #client: Host;
  readonly #from: Island;
  readonly #to: Island;
  readonly #key: string;
  #attempts = 0;
  #confirmed = 0;
  #lastError = "";
  #isRunning = false;
  #loop: Promise<void> | undefined;

  constructor(client: Host, { from, to }: { from: Island; to: Island }) {
    this.#client = client;
    this.#from = from;
    this.#to = to;
    this.#key = `accounts/${from}-${to}`;
  }

  start(): void {
    this.#isRunning = true;
    this.#loop = this.#repeat();
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#loop;
  }

  /** Waits for two confirmations, because the first transfer may have begun earlier. */
  async expectProgress(): Promise<void> {
    const goal = this.#confirmed + 2;
    await until(() => this.#confirmed >= goal).catch(() => {
      expect.fail(`no transfer on ${this.#key} succeeds: ${this.#lastError}`);
    });
  }

  /** Reads under leases, which wait for undecided transfers. One that failed may have committed. */
  async expectBalanced(hosts: Record<Island, Host>): Promise<void> {
    const balanceOn = async (island: Island): Promise<number> =>
      JSON.parse(await hosts[island].output(`lockd run ${this.#key} --wait 2m -- lockd get`))
        .balance;
    const received = await balanceOn(this.#to);
    expect(received + (await balanceOn(this.#from)), this.#key).toBe(0);
    expect(received, this.#key).toBeGreaterThanOrEqual(this.#confirmed);
    expect(received, this.#key).toBeLessThanOrEqual(this.#attempts);
  }

  async #repeat(): Promise<void> {
    const key = this.#key;
    const script = `lockd run ${key} --island ${this.#from} --also ${key}@${this.#to} -- sh -ec '
      lockd mutate -k ${key} /balance=-1
      lockd mutate -k ${key} /balance=+1 --island ${this.#to}'`;
    while (this.#isRunning) {
      this.#attempts += 1;
      const { code, stderr } = await this.#client.run(script);
      if (code === 0) this.#confirmed += 1;
      else this.#lastError = stderr;
    }
  }
}

/** The short backend hash that `tc list` shows, once the island responds in that role. */
function listedHash(asked: Host, row: { island: Island; role?: string; url?: string }) {
  const { island, role = "\\S+", url = `https://${island}.example.org:9341` } = row;
  const pattern = RegExp(`^${island} .*${role} +yes .* ([\\da-f]{12}) +${url}$`, "m");
  return until(async () => {
    const list = await asked.output("lockd tc list");
    expect(list).toMatch(pattern);
    return pattern.exec(list)?.[1];
  });
}

const newAddress = "192.0.2.100";
const newUrl = `https://${newAddress}:9341`;

async function moveToNewAddress(host: Host): Promise<void> {
  await host.stopServer("TERM");
  await host.serve(`ip address flush dev eth0; ip address add ${newAddress}/24 dev eth0
sed -i 's|^self:.*|self: ${newUrl}|' .lockd/config.yaml
lockd serve`);
}

/** Leaves the server stopped, with a backup that names no undecided transaction. */
async function stopAndBackUp(host: Host): Promise<void> {
  const backUp = "lockd backup us.backup --force --bundle .lockd/server.pem";
  await until(async () => {
    await host.stopServer("TERM");
    const output = await host.output(`${backUp} --store disk:///root/.lockd/store 2>&1`);
    if (!output.includes("undecided")) return true;
    await host.serve("lockd serve");
    return false;
  });
}

test("transfers keep their sum while islands move, are restored and leave", async (context) => {
  const installed = path.join(await installedProgram(), "../..");
  const guide = await IslandsGuide.onHosts(context, { installed });
  const { eu, us, ap, pc } = guide.hosts;
  await guide.follow("Set up");
  await guide.follow("Run a transaction");
  await guide.addThirdIsland();

  const euToUs = new Transfers(pc, { from: "eu", to: "us" });
  const usToAp = new Transfers(pc, { from: "us", to: "ap" });
  const apToEu = new Transfers(pc, { from: "ap", to: "eu" });
  const all = [euToUs, usToAp, apToEu];
  const expectProgress = () => Promise.all(all.map((transfers) => transfers.expectProgress()));
  // A transfer that hangs ends with its host, so the clean-up does not wait for it.
  context.onTestFinished(() => void Promise.all(all.map((transfers) => transfers.stop())));
  for (const transfers of all) transfers.start();
  await expectProgress();

  const movedHash = await listedHash(eu, { island: "ap" });
  await moveToNewAddress(ap);
  await listedHash(eu, { island: "ap", url: newUrl });
  const refused = await eu.run("lockd tc leave https://ap.example.org:9341 --yes");
  expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining("lockd tc leave ap") });
  await expectProgress();
  expect(await listedHash(eu, { island: "ap", url: newUrl })).toBe(movedHash);

  const oldHash = await listedHash(eu, { island: "us", role: "voter" });
  // Under constant load, nearly every backup would name a transaction.
  await Promise.all([euToUs.stop(), usToAp.stop()]);
  await stopAndBackUp(us);
  euToUs.start();
  usToAp.start();
  await us.serve(`rm -r .lockd/store
lockd restore us.backup --store disk:///root/.lockd/store --bundle .lockd/server.pem
lockd serve`);
  await until(async () => (await listedHash(eu, { island: "us", role: "voter" })) !== oldHash);
  await until(async () =>
    expect(await eu.output("lockd tc list")).toContain(`tc remove ${oldHash}`),
  );
  await eu.output(`lockd tc remove ${oldHash} --yes`);
  await expectProgress();

  expect(await eu.output("lockd tc leave eu --yes")).toContain("eu has left and keeps its data");
  await Promise.all([euToUs.stop(), apToEu.stop()]);
  us.write(".lockd/ca.pem", eu.read(".lockd/ca.pem"));
  await eu.output("rm .lockd/ca.pem");
  await pc.output(await us.output("lockd tc invite --client pc"));
  await pc.output("lockd context remove eu");
  await usToAp.expectProgress();
  await usToAp.stop();

  for (const transfers of all) await transfers.expectBalanced(guide.hosts);
  for (const host of [us, ap]) await until(() => host.output("lockd check islands"));
});
