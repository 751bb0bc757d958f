/** Two processes replace the job of one unique key at the same time. */
import { expect, test } from "vitest";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { identityOf, textOf } from "../../conformance/queue-fixture.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const put = ({ queues }: Engine, text: string) =>
  queues.enqueue({ queue, unique: "k", replace: true }, Buffer.from(text));
const take = ({ queues }: Engine) =>
  queues.dequeue({ queue, owner: "w", waitSeconds: -1 }).catch(() => []);

test("a successor is not added behind a job that was given back and replaced", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const { engine, clock } = testEngine({ store });
  const other = testEngine({ store, clock, random: systemRandom() }).engine;
  await put(other, "first");
  const running = await take(other);
  // The last replace has seen the job running, and so is about to write only a successor.
  const rival = async () => {
    for (const job of running) await other.queues.nack({ ...identityOf(job), delaySeconds: 0 });
    await put(other, "second");
  };
  store.scripts.push({ kind: "after", rival });
  await put(engine, "last");

  const texts: string[] = [];
  for (let [job] = await take(engine); job !== undefined; [job] = await take(engine)) {
    texts.push(await textOf(job));
    await engine.queues.ack(identityOf(job));
  }
  expect(texts).toEqual(["last"]);
});
