/** The transcripts of docs/operations/islands.md run in order, and print what the page shows. */
import { expect, test } from "vitest";
import { until } from "../support/until.ts";
import { IslandsGuide, steps } from "./islands-guide.ts";

test("no step is left out", () => {
  expect(steps).toHaveLength(8);
});

test.concurrent.for([
  { names: "their own host names", options: {} },
  { names: "equal host names", options: { hostName: () => "debian" } },
])("the transcript, on machines with $names", async ({ options }, context) => {
  const guide = await IslandsGuide.onHosts(context, options);
  const { eu, us, ap, pc } = guide.hosts;
  await guide.follow("Set up");

  await guide.follow("Run a transaction");
  expect(await pc.output("lockd get accounts/anna --public")).toMatch(/"balance": ?-10\b/);
  expect(await us.output("lockd get accounts/bert --public")).toMatch(/"balance": ?10\b/);
  const vote = await pc.run("lockd tc vote eu");
  expect(vote).toMatchObject({ code: 7, stderr: expect.stringContaining("--coordinator") });

  await guide.follow("Clients");
  await guide.follow("What a failure costs");

  await guide.addThirdIsland();
  await pc.output("lockd run a --also b@ap -- lockd set -k b /n=1 --island ap");
  await until(async () => expect(await ap.output("lockd get b --public")).toMatch(/"n": ?1\b/));
  // The page's last output is that of two islands.
  await eu.output("lockd tc leave ap --yes");

  await guide.follow("Remove an island");
});
