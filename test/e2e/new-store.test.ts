/** A command that expects a store says so when it had to create one. */
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

function newSandbox(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

const noteFor = (url: string): string =>
  `the store ${url} did not exist, so this is a new, empty one`;

test.for([
  ["queue ls --json", ""],
  ["queue purge jobs --yes", "?shared=1"],
] as const)(
  "only the first `%s` has a note, and otherwise the same result",
  async ([line, query]) => {
    const sandbox = newSandbox();
    const words = [...line.split(" "), "--store", sandbox.storeUrl + query];
    const first = await sandbox.run(words);
    const second = await sandbox.run(words);
    expect(second.code).toBe(0);
    expect(first).toEqual({
      ...second,
      stderr: `note: ${noteFor(sandbox.storeUrl)}\n${second.stderr}`,
    });
  },
);

test("a failure's JSON stays the only thing on stderr, and has the note", async () => {
  const sandbox = newSandbox();
  const { stderr } = await sandbox.run([
    "queue",
    "dlq",
    "show",
    "jobs",
    "9m4e2mr0ui3e8a215n50",
    "--json",
  ]);
  expect(JSON.parse(stderr)).toMatchObject({ note: noteFor(sandbox.storeUrl) });
});

test("a command that adds something creates the store silently", async () => {
  const { code, stderr } = await newSandbox().run(["enqueue", "jobs", "--data", "x"]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
});
