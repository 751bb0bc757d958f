import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { EncryptedPlace, filesIn, flipped, setState } from "./encrypted-place.ts";

const large = Buffer.from(JSON.stringify({ more: "x".repeat(200_000), n: 1 }));

function damage(place: EncryptedPlace, name: string, at: number): void {
  const file = filesIn(path.join(place.store, "content")).find((one) => one.includes(name)) ?? "";
  writeFileSync(file, flipped(readFileSync(file), at));
}

test("a payload that does not decrypt does not hold up its queue", async () => {
  const place = new EncryptedPlace();
  const { queues } = place.open({ bundle: place.bundle("old") });
  await queues.enqueue({ queue: "jobs" }, large);
  const { messageId } = await queues.enqueue({ queue: "jobs" }, Buffer.from("next"));
  damage(place, "jobs", 100);
  expect(await queues.dequeue({ queue: "jobs", owner: "o" })).toMatchObject([{ messageId }]);
});

test("a state that does not decrypt is left out of queries, which find the others", async () => {
  const place = new EncryptedPlace();
  const lockd = place.open({ bundle: place.bundle("old") });
  for (const key of ["early", "intact", "late"]) await setState(lockd, key, large);
  damage(place, "early", 100);
  damage(place, "late", 150_000);
  const selector = { eq: { field: "/n", value: 1 } };
  expect((await lockd.queries.keys({ selector, refresh: "wait_for" })).keys).toEqual(["intact"]);
});
