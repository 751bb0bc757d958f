/** What becomes of messages whose consumers are stopped. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { describe, expect, test } from "vitest";
import { LockdConfigError } from "../../../src/api/errors.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import { connect } from "../../../src/index.ts";
import { startRealServer } from "../../support/real-server.ts";
import { advanceUntil, all, peek, queueFixture } from "../queue/queue-fixture.ts";
import { failureOf } from "../transports/http/http-fixture.ts";

describe("in this process", () => {
  test("the handler is signalled and awaited, and its message is settled", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a");
    await fixture.client.enqueue("q", "b");
    let started = false;
    let ended = false;
    const group = startConsumers(fixture.client, [
      {
        queue: "q",
        handler: async ({ signal }) => {
          started = true;
          await new Promise((resolve) => signal.addEventListener("abort", resolve));
          await new Promise((resolve) => setImmediate(resolve));
          ended = true;
        },
      },
    ]);
    await advanceUntil(fixture, () => started);
    await group.stop();
    expect(ended).toBe(true);
    expect(fixture.requests("ack")).toHaveLength(1);
    expect(await peek(fixture.client, "q")).toMatchObject({ text: "b" });
  });

  test("a handler that does not end loses its message to others", async () => {
    const fixture = queueFixture({ closeTimeoutMs: 1_000 });
    await fixture.client.enqueue("q", "a");
    let started = false;
    const group = startConsumers(fixture.client, [
      {
        queue: "q",
        handler: async () => {
          started = true;
          await new Promise(() => {});
        },
      },
    ]);
    await advanceUntil(fixture, () => started);
    let stopped = false;
    const stopping = group.stop().then(() => {
      stopped = true;
    });
    await advanceUntil(fixture, () => stopped, 100);
    await stopping;
    expect(await peek(fixture.client, "q")).toMatchObject({ text: "a", failureAttempts: 0 });
  });

  test("a handler that is stopped does not count as a failed delivery", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a", { maxAttempts: 1 });
    const errors: unknown[] = [];
    let started = false;
    const group = startConsumers(fixture.client, [
      {
        queue: "q",
        handler: async ({ signal }) => {
          started = true;
          await new Promise((_resolve, reject) => {
            signal.addEventListener("abort", () => reject(signal.reason));
          });
        },
        onError: ({ error }) => void errors.push(error),
      },
    ]);
    await advanceUntil(fixture, () => started);
    await group.stop();
    expect(errors).toEqual([]);
    expect(await peek(fixture.client, "q")).toMatchObject({ text: "a", failureAttempts: 0 });
  });

  test("closing the client: a handler may use it until it ends, and is acked", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a");
    const go = Promise.withResolvers<void>();
    let started = false;
    startConsumers(fixture.client, [
      {
        queue: "q",
        handler: async ({ client }) => {
          started = true;
          await go.promise;
          await client.enqueue("next", "b");
        },
      },
    ]);
    await advanceUntil(fixture, () => started);
    const closing = fixture.client.close();
    go.resolve();
    await closing;
    expect(fixture.verbs()).toBe("enqueue subscribe enqueue ack");
    expect(await failureOf(fixture.client.enqueue("q", "c"))).toBeInstanceOf(LockdConfigError);
  });

  test("closing the client: the handler of a subscription may settle its message", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a");
    const go = Promise.withResolvers<void>();
    let started = false;
    const done = fixture.client.subscribe("q", { owner: "w" }, async (message) => {
      started = true;
      await go.promise;
      await message.ack();
    });
    const ended = failureOf(done);
    await advanceUntil(fixture, () => started);
    const closing = fixture.client.close();
    go.resolve();
    await closing;
    expect(await ended).toBeInstanceOf(LockdConfigError);
    expect(fixture.verbs()).toBe("enqueue subscribe ack");
  });

  test("closing the client stops its consumers", async () => {
    const fixture = queueFixture();
    const group = startConsumers(fixture.client, [{ queue: "q", handler: () => {} }]);
    await advanceUntil(fixture, () => fixture.requests("subscribe").length === 1);
    await fixture.client.close();
    await group.done;
  });
});

const program = path.join(import.meta.dirname, "../../../src/index.ts");

const script = `
  const { connect, startConsumers } = await import(process.env.PROGRAM);
  await using lockd = connect({ endpoints: process.env.URL });
  const group = startConsumers(lockd, [{
    queue: "jobs",
    handler: async () => {
      process.stdout.write("begin ");
      await new Promise((resolve) => setTimeout(resolve, 500));
      process.stdout.write("end ");
    },
  }]);
  process.once("SIGTERM", () => group.stop());
  await group.done;
  process.stdout.write("stopped");
`;

test("SIGTERM: the handler ends, its message is acked, then the process is over", async () => {
  const directory = await mkdtemp(path.join(tmpdir(), "lockd-graceful-"));
  const server = await startRealServer({ directory });
  const endpoints = `unix://${directory}/lockd.sock`;
  try {
    await using client = connect({ endpoints });
    await client.enqueue("jobs", "x");
    const words = ["--no-warnings", "--input-type=module", "-e", script];
    const env = { ...process.env, PROGRAM: program, URL: endpoints };
    const child = spawn(process.execPath, words, { env, stdio: ["ignore", "pipe", "inherit"] });
    let said = "";
    child.stdout.on("data", (chunk: Buffer) => {
      said += chunk.toString();
      if (said === "begin ") child.kill("SIGTERM");
    });
    const [code] = (await once(child, "exit")) as [number | null];
    expect([code, said]).toEqual([0, "begin end stopped"]);
    expect(await all(client.queues.list())).toEqual([]);
  } finally {
    await server.stop();
    await rm(directory, { recursive: true, force: true });
  }
});
