/** The note of a command that goes to the `--island` of an earlier acquire. */
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { IslandSites } from "../support/served-islands.ts";
import { Sandbox } from "./sandbox.ts";

const note = "using island us, as an earlier acquire did; --island names another";

test("an inherited island is named, except for the shell's own lease", async (context) => {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const sites = await IslandSites.make(context, { count: 2 });
  const [eu] = await Promise.all([
    sites.start(0, { "island-name": "eu" }),
    sites.start(1, { "island-name": "us" }),
  ]);
  await sites.untilJoined();
  const directory = `${sandbox.directory}/config`;
  mkdirSync(directory);
  writeFileSync(`${directory}/client.pem`, (await eu.ca.client()).pem, { mode: 0o600 });
  writeFileSync(`${directory}/config.yaml`, `client: {server: "${sites.site(0).url}"}`);
  const env = await sandbox.acquire(["a", "--island", "us"]);

  for (const [line, isNamed] of [
    ["update -k a -d 1", false],
    ["status b", true],
    ["status b --island us", false],
    ["enqueue jobs x", true],
    ["enqueue jobs x --json", false],
    ["release", false],
    ["run a -- true", true],
    ["acquire a", true],
  ] as const) {
    const { code, stderr } = await sandbox.run(line.split(" "), { env });
    expect([code, stderr.includes(note)], `${line}: ${stderr}`).toEqual([0, isNamed]);
  }
});
