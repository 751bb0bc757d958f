/** What the other islands report about one whose certificate has expired. */
import { expect, test } from "vitest";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { readCa } from "../../../../../src/security/bundle-file.ts";
import { writeServer } from "../../../../../src/security/issue-bundle.ts";
import { until } from "../../../../support/until.ts";
import { dayMs, invitingIsland } from "./fixture.ts";

test("it is not taken for one that is down", async (context) => {
  const { eu, us, server } = await invitingIsland(context);
  await us.join(await eu.invite("island", "us"));
  const joining = { "tc-join": `${us.self},${eu.self}`, "tc-only-join": "true" };
  const first = await us.serve(joining);
  const status = async () => await server.lockd.islands.status({});
  await until(async () => (await status()).config?.islands.length === 2);
  await first.stop();
  const past = { commonName: "us", hosts: [], nowMs: Date.now() - 2 * dayMs, validForMs: dayMs };
  await writeServer(us.at("server.pem"), readCa(eu.at("ca.pem")), past);
  await us.serve(joining);
  await until(async () => (await status()).islands.some(({ expired }) => expired));
  expect(islandProblems(await status())).toContainEqual(
    expect.objectContaining({ fix: expect.stringContaining("lockd tc invite us --standby") }),
  );
});
