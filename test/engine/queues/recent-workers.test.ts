import { expect, test } from "vitest";
import { RecentWorkers, workerAbsenceMsMax } from "../../../src/engine/queues/recent-workers.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test("a full list takes a new name as soon as its oldest worker is absent", async () => {
  const clock = new ManualClock();
  const workers = new RecentWorkers(clock);
  workers.saw("oldest");
  await clock.advance(10);
  for (let number = 1; !workers.isFull; number += 1) workers.saw(`worker ${number}`);

  await clock.advance(workerAbsenceMsMax - 11);
  workers.saw("too early");
  await clock.advance(1);
  workers.saw("in time");

  const others = [...workers.names()].filter((name) => !name.startsWith("worker"));
  expect(others).toEqual(["in time"]);
});

test("a full list keeps a worker that it sees again", async () => {
  const clock = new ManualClock();
  const workers = new RecentWorkers(clock);
  for (let number = 0; !workers.isFull; number += 1) workers.saw(`worker ${number}`);

  await clock.advance(workerAbsenceMsMax - 1);
  workers.saw("worker 7");
  await clock.advance(1);

  expect([...workers.names()]).toEqual(["worker 7"]);
});
