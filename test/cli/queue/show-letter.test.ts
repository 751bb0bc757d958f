import { expect, onTestFinished, test, vi } from "vitest";
import type { DeadLetter } from "../../../src/api/queues.ts";
import { collectOut } from "../../../src/cli/output/output.ts";
import { showLetter } from "../../../src/cli/queue/show-letter.ts";

/** What is printed of a letter whose payload has this size, and comes from these chunks. */
async function shown(payloadBytes: number, chunks: () => AsyncGenerator<Uint8Array>) {
  const letter = { messageId: "m1", payloadBytes } as DeadLetter;
  const payload = { [Symbol.asyncIterator]: chunks, close: async () => {} };
  return JSON.parse(await collectOut(() => showLetter({ letter, payload }, {})));
}

test("only the first chunk of a large payload is read", async () => {
  let chunksRead = 0;
  const letter = await shown(1024 * 1024, async function* () {
    while (chunksRead++ < 1024) yield Buffer.alloc(1024, "x");
  });
  expect(letter.payload_start).toMatch(/^x+…$/);
  expect(chunksRead).toBe(1);
});

test("a payload that breaks off is a note, and the letter is still printed", async () => {
  const stderr = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => stderr.mockRestore());
  const letter = await shown(20_000, async function* () {
    yield Buffer.from("begin");
    throw new Error("wrong checksum");
  });
  expect(letter).toMatchObject({ message_id: "m1", payload_bytes: 20_000 });
  expect(letter).not.toHaveProperty("payload");
  expect(String(stderr.mock.calls)).toMatch(/the payload cannot be read: .*wrong checksum/);
});
