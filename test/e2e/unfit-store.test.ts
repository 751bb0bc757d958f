import { expect, test } from "vitest";
import { ownS3 } from "../support/test-blobs.ts";
import { Sandbox } from "./sandbox.ts";

test("a store that ignores conditions is neither initialised nor served", async (context) => {
  const s3 = await ownS3(context);
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const run = (...words: string[]) => sandbox.run(words, { env: s3.env });
  expect((await run("acquire", "k", "--store", s3.url("old"))).code).toBe(0);
  const before = [...s3.objects.keys()];
  s3.ignoresConditions = true;
  const refused = await Promise.all([
    run("acquire", "k", "--store", s3.url("new")),
    run("serve", "--listen", "127.0.0.1:0", "--store", s3.url("old")),
  ]);
  for (const { code, stderr } of refused) {
    expect(stderr).toContain("s3 store verification failed: ConditionalPut: ");
    expect(code).toBe(11);
  }
  expect([...s3.objects.keys()]).toEqual(before);
});
