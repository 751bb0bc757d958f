/** `lockd run` over two islands and a witness, whose leader dies in the middle of the commit. */
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { IslandSites } from "../support/served-islands.ts";
import { until } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

/**
 * Changes the key on both islands, then makes the leader stop after it decides and before it sends
 * the outcome.
 */
const transfer = `
  echo 1 | lockd update >&2
  echo 2 | lockd update --island "$OTHER" >&2
  touch gate-0/"$LOCKD_TXN_ID".hold gate-1/"$LOCKD_TXN_ID".hold
  echo "$LOCKD_TXN_ID"`;

test("a run learns of its commit from the island that survives the leader", async (context) => {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const sites = await IslandSites.make(context, { count: 2 });
  const gate = (index: number): string => `${sandbox.directory}/gate-${index}`;
  const serve = (index: number) => {
    mkdirSync(gate(index), { recursive: true });
    const env = { LOCKD_TEST_FANOUT_GATE: gate(index), LOCKD_TEST_TC_LEASE_TTL: "1500ms" };
    return sites.spawn(sandbox, index, [], env);
  };
  const servers = await Promise.all([serve(0), serve(1)]);
  await sites.untilJoined();
  await sites.addWitness();
  const islands = servers.map(
    ({ url, clientBundle }, index) =>
      `    i${index}: { server: "${url}", bundle: ${clientBundle} }`,
  );
  mkdirSync(`${sandbox.directory}/config`);
  const config = ["client:", "  islands:", ...islands, ""];
  writeFileSync(`${sandbox.directory}/config/config.yaml`, config.join("\n"));
  const clients = [sites.client(0), sites.client(1)] as const;

  // A busy machine may be between two leaders, and then the command fails before the commit.
  let tries = 0;
  const { run, key, txnId } = await until(async () => {
    const key = `account/${++tries}`;
    // The leader's island is the run's own, which it asks first.
    const { leaderEndpoint } = await clients[0].islands.status({});
    const [own, other] = leaderEndpoint === servers[0].url ? ["i0", "i1"] : ["i1", "i0"];
    const words = ["run", key, "--also", `${key}@${other}`, "--island", own, "--ttl", "10m"];
    const env = { ...sandbox.pathEnv(), OTHER: other };
    const run = sandbox.start([...words, "--", "sh", "-ec", transfer], { env });
    context.onTestFinished(() => void run.child.kill("SIGKILL"));
    return { run, key, txnId: await printedLine(run) };
  });
  const leader = await until(() =>
    existsSync(`${gate(0)}/${txnId}.reached`) ? 0 : existsSync(`${gate(1)}/${txnId}.reached`) && 1,
  );
  servers[leader].child.kill("SIGKILL");
  await servers[leader].ended;
  for (const index of [0, 1]) rmSync(`${gate(index)}/${txnId}.hold`);

  const { code, stderr } = await run.ended;
  expect(code, stderr).toBe(0);
  await serve(leader);
  for (const client of clients) {
    await until(async () => {
      expect(await client.status({ key })).toMatchObject({ version: 1, held: false });
    });
  }
});

/** @throws when the run ends without one; always alike, so that `until` gives up in the end */
async function printedLine({ stdout, stderr, child }: RunningProcess): Promise<string> {
  await until(() => stdout().endsWith("\n") || child.exitCode !== null);
  if (stdout() === "") throw new Error("the command fails", { cause: stderr() });
  return stdout().trim();
}
