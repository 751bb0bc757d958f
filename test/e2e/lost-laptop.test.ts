/** The manual's recipe for a lost laptop, on the island that did not enrol it. */
import { expect, test } from "vitest";
import { until } from "../support/until.ts";
import { machinesOf } from "./machines.ts";

test("a name is revoked while its issuer is down", { timeout: 600_000 }, async (context) => {
  const { eu, us, old, pc } = await machinesOf(context, ["eu", "us", "old", "pc"]);
  await eu.setUp("init", "eu");
  await us.setUp("join", await eu.token("us"));
  await old.output("connect", await eu.token("--client", "laptop", "--rw-all"));
  const invited = await eu.run(["tc", "invite", "--client", "laptop", "--json"]);
  await pc.output("connect", JSON.parse(invited.stdout).token);
  const listed = await until(async () => {
    const rows = JSON.parse(await us.output("auth", "clients", "--json"));
    expect(rows).toMatchObject([
      { name: "laptop", state: "superseded", rights: "ALL=rw" },
      { name: "laptop", state: "valid", rights: "default=rw" },
    ]);
    return rows;
  });
  const [earlier] = listed[0].serials;
  expect(invited.stderr).toMatch(new RegExp(`stay valid.*lockd auth revoke ${earlier}\n`, "s"));

  const ofIsland = JSON.parse(eu.files()["islands.json"] ?? "").servers[0].serials[0];
  for (const word of ["eu", ofIsland]) {
    const { code, stderr } = await eu.run(["auth", "revoke", word]);
    expect([code, stderr]).toEqual([2, expect.stringContaining("lockd tc leave eu")]);
  }

  await eu.kill();
  const revoked = await us.run(["auth", "revoke", "laptop", "--json"]);
  expect(JSON.parse(revoked.stdout).unconfirmed).toMatchObject([{ island: "eu" }]);
  expect(revoked.stderr).toContain(`not confirmed by eu (${eu.url})`);
  // Without its server, the command opens the store itself, and nobody passes that on.
  const inline = JSON.parse(await eu.output("auth", "revoke", "a".repeat(16), "--json"));
  expect(inline.unconfirmed).toMatchObject([{ island: "us" }]);
  await eu.serve();
  // A start waits only 2 s for the other islands. What it misses, it learns while it serves.
  for (const client of [old, pc]) {
    await until(async () =>
      expect((await client.run(["status", "k"])).stderr).toContain("it is revoked"),
    );
  }
  // This island has only heard of the revocation.
  const verify = ["auth", "verify", "client", "--in", `${pc.directory}/client.pem`];
  await until(async () => {
    const { code, stderr } = await eu.run(verify);
    expect([code, stderr]).toEqual([11, expect.stringContaining("is revoked")]);
  });
  await until(async () =>
    expect(await us.output("auth", "revoke", "laptop")).toContain("every island"),
  );
  expect(await us.output("auth", "revoke", "--list")).toMatch(/^a{16} .*islands\.json/m);
});
