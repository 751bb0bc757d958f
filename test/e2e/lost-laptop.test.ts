/** The manual's recipe for a lost laptop, on the island that did not enrol it. */
import { expect, test } from "vitest";
import { hostsOf } from "../support/hosts.ts";
import { until } from "../support/until.ts";

test("a name is revoked while its issuer is down", { timeout: 600_000 }, async (context) => {
  const { eu, us, old, pc } = await hostsOf(context, ["eu", "us", "old", "pc"]);
  const founder = eu.startServer("lockd tc init eu");
  await until(() => expect(founder.stdout(), founder.stderr()).toContain("Island eu serves"));
  const joiner = us.startServer(await eu.output("lockd tc invite us"));
  await until(() => expect(joiner.stdout(), joiner.stderr()).toContain("Joined."));
  await old.output(await eu.output("lockd tc invite --client laptop --rw-all"));
  const invited = await eu.run("lockd tc invite --client laptop");
  await pc.output(invited.stdout);
  const listed = await until(async () => {
    const rows = JSON.parse(await us.output("lockd auth clients --json"));
    expect(rows).toMatchObject([
      { name: "laptop", state: "superseded", rights: "ALL=rw" },
      { name: "laptop", state: "valid", rights: "default=rw" },
    ]);
    return rows;
  });
  const [earlier] = listed[0].serials;
  expect(invited.stderr).toMatch(new RegExp(`stay valid.*lockd auth revoke ${earlier}\n`, "s"));

  const ofIsland = JSON.parse(String(eu.read(".lockd/islands.json"))).servers[0].serials[0];
  for (const word of ["eu", ofIsland]) {
    const { code, stderr } = await eu.run(`lockd auth revoke ${word}`);
    expect([code, stderr]).toEqual([2, expect.stringContaining("lockd tc leave eu")]);
  }

  await eu.stopServer("KILL");
  const revoked = await us.run("lockd auth revoke laptop --json");
  expect(JSON.parse(revoked.stdout).unconfirmed).toMatchObject([{ island: "eu" }]);
  expect(revoked.stderr).toContain("not confirmed by eu (https://eu:9341)");
  // Without its server, the command opens the store itself, and nobody passes that on.
  const inline = JSON.parse(await eu.output(`lockd auth revoke ${"a".repeat(16)} --json`));
  expect(inline.unconfirmed).toMatchObject([{ island: "us" }]);
  await eu.serve("lockd serve");
  // A start waits only 2 s for the other islands. What it misses, it learns while it serves.
  for (const client of [old, pc]) {
    await until(async () =>
      expect((await client.run("lockd status k")).stderr).toContain("it is revoked"),
    );
  }
  // This island has only heard of the revocation.
  eu.write("laptop.pem", pc.read(".lockd/client.pem"));
  await until(async () => {
    const { code, stderr } = await eu.run("lockd auth verify client --in laptop.pem");
    expect([code, stderr]).toEqual([11, expect.stringContaining("is revoked")]);
  });
  await until(async () =>
    expect(await us.output("lockd auth revoke laptop")).toContain("every island"),
  );
  expect(await us.output("lockd auth revoke --list")).toMatch(/^a{16} .*islands\.json/m);
});
