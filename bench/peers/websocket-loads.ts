/**
 * The library's cycles as raw WebSocket packets: measures the server with a client as cheap as a
 * peer's.
 */
import assert from "node:assert/strict";
import {
  Outbox,
  webSocketPath,
  webSocketProtocol,
  windowDefault,
} from "../../src/api/websocket/protocol.ts";
import { pad } from "../support/cycles.ts";
import type { Workload } from "../support/load.ts";

type Fields = Readonly<Record<string, unknown>>;

interface Connection {
  /** Resolves with the first response. An error ends the process. */
  call(name: string, args: Fields): Promise<Fields>;
  stream(name: string, args: Fields, take: (item: Fields) => void): void;
  close(): void;
}

async function connect(url: string): Promise<Connection> {
  // Imported when used, so that the baselines' processes do not load it.
  const { WebSocket } = await import("ws");
  const options = { perMessageDeflate: false };
  const socket = new WebSocket(new URL(webSocketPath, url), webSocketProtocol, options);
  const outbox = new Outbox((message) => socket.send(message));
  const handlers = new Map<number, (value: Fields) => void>();
  socket.on("message", (data: Buffer) => {
    for (const [id, value, error] of JSON.parse(data.toString()) as [number, Fields?, Fields?][]) {
      if (error !== undefined) throw new Error(JSON.stringify(error));
      if (value) handlers.get(id)?.(value);
    }
  });
  await new Promise((greeted) => handlers.set(0, greeted));
  let lastId = 0;
  const send = (name: string, args: Fields, take: (value: Fields) => void): number => {
    lastId += 1;
    handlers.set(lastId, take);
    outbox.add(JSON.stringify([lastId, name, args]));
    return lastId;
  };
  return {
    call: (name, args) =>
      new Promise((resolve) => {
        const id = send(name, args, (value) => {
          handlers.delete(id);
          resolve(value);
        });
      }),
    stream: (name, args, take) => {
      const step = windowDefault / 2;
      let taken = 0;
      const id = send(name, args, (item) => {
        take(item);
        taken += 1;
        if (taken % step === 0) outbox.add(`[${id},${step}]`);
      });
    },
    close: () => socket.terminate(),
  };
}

function numberIn(json: unknown): number {
  return json ? (JSON.parse(String(json)) as { readonly n: number }).n : 0;
}

/** Counts up a key under its lease. Each round reads what the one before has committed. */
function counting(how: { readonly connections: "one" | "each"; readonly calls: 2 | 3 }): Workload {
  return async (url, lanes) => {
    const shared = how.connections === "one" ? await connect(url) : undefined;
    const connections = await Promise.all(
      Array.from({ length: lanes }, () => shared ?? connect(url)),
    );
    const release = how.calls === 2 ? "commit" : undefined;
    return {
      cycles: connections.map((connection, lane) => {
        const key = `bench/${process.pid}/${lane}`;
        const request = { key, owner: "bench", ttl_seconds: 30, return_state: true };
        return async (round) => {
          const { lease_id, txn_id, fencing_token, state } = await connection.call(
            "acquire",
            request,
          );
          assert.equal(numberIn((state as Fields).body), round);
          const body = JSON.stringify({ n: round + 1, pad });
          await connection.call("update", { key, lease_id, txn_id, fencing_token, release, body });
          if (how.calls === 3)
            await connection.call("release", { key, lease_id, txn_id, fencing_token });
        };
      }),
      finish: () => {
        for (const connection of connections) connection.close();
      },
    };
  };
}

/** One connection and one subscription. A lane goes on when the ack of its message is confirmed. */
const webSocketQueue: Workload = async (url, lanes) => {
  const connection = await connect(url);
  const queue = `bench-${process.pid}`;
  const unacked = new Map<number, (acked: Promise<unknown>) => void>();
  connection.stream(
    "queue.subscribe",
    { queue, owner: "bench", page_size: windowDefault },
    (item) => {
      const { message_id, lease_id, fencing_token, meta_etag, payload } = item;
      const n = numberIn(payload);
      const acked = unacked.get(n);
      assert(acked !== undefined && unacked.delete(n), "a message came twice");
      acked(
        connection.call("queue.ack", { queue, message_id, lease_id, fencing_token, meta_etag }),
      );
    },
  );
  let sent = 0;
  const cycle = async (): Promise<void> => {
    sent += 1;
    const acked = new Promise((resolve) => unacked.set(sent, resolve));
    await connection.call("queue.enqueue", { queue, body: JSON.stringify({ n: sent, pad }) });
    await acked;
  };
  return { cycles: Array.from({ length: lanes }, () => cycle), finish: connection.close };
};

export const webSocketLoads = {
  webSocketOneClient: counting({ connections: "one", calls: 2 }),
  webSocketClients: counting({ connections: "each", calls: 2 }),
  webSocketThreeCalls: counting({ connections: "each", calls: 3 }),
  webSocketQueue,
} as const;
