/** The library's cycles as bare frames: what the server does for a client as cheap as a peer's. */
import assert from "node:assert/strict";
import {
  Outbox,
  webSocketPath,
  webSocketProtocol,
  windowDefault,
} from "../../src/api/websocket/protocol.ts";
import { pad } from "../support/cycles.ts";
import type { Workload } from "../support/load.ts";

type Members = Readonly<Record<string, unknown>>;

interface Wire {
  /** Resolves with the first answer. An error frame ends the process. */
  call(name: string, args: Members): Promise<Members>;
  stream(name: string, args: Members, take: (item: Members) => void): void;
  close(): void;
}

async function openWire(url: string): Promise<Wire> {
  // Imported when used, so that the loads of the yardsticks do not carry it.
  const { WebSocket } = await import("ws");
  const options = { perMessageDeflate: false };
  const socket = new WebSocket(new URL(webSocketPath, url), webSocketProtocol, options);
  const outbox = new Outbox((message) => socket.send(message));
  const takers = new Map<number, (value: Members) => void>();
  socket.on("message", (data: Buffer) => {
    for (const [id, value, error] of JSON.parse(data.toString()) as [
      number,
      Members?,
      Members?,
    ][]) {
      if (error !== undefined) throw new Error(JSON.stringify(error));
      if (value) takers.get(id)?.(value);
    }
  });
  await new Promise((greeted) => takers.set(0, greeted));
  let lastId = 0;
  const send = (name: string, args: Members, take: (value: Members) => void): number => {
    lastId += 1;
    takers.set(lastId, take);
    outbox.add(JSON.stringify([lastId, name, args]));
    return lastId;
  };
  return {
    call: (name, args) =>
      new Promise((resolve) => {
        const id = send(name, args, (value) => {
          takers.delete(id);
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
function counting(how: { readonly wires: "one" | "each"; readonly calls: 2 | 3 }): Workload {
  return async (url, lanes) => {
    const shared = how.wires === "one" ? await openWire(url) : undefined;
    const wires = await Promise.all(Array.from({ length: lanes }, () => shared ?? openWire(url)));
    const release = how.calls === 2 ? "commit" : undefined;
    return {
      cycles: wires.map((wire, lane) => {
        const key = `bench/${process.pid}/${lane}`;
        const request = { key, owner: "bench", ttl_seconds: 30, return_state: true };
        return async (round) => {
          const { lease_id, txn_id, fencing_token, state } = await wire.call("acquire", request);
          assert.equal(numberIn((state as Members).body), round);
          const body = JSON.stringify({ n: round + 1, pad });
          await wire.call("update", { key, lease_id, txn_id, fencing_token, release, body });
          if (how.calls === 3) await wire.call("release", { key, lease_id, txn_id, fencing_token });
        };
      }),
      finish: () => {
        for (const wire of wires) wire.close();
      },
    };
  };
}

/** One connection and one subscription. A lane goes on when the ack of its message is confirmed. */
const wireQueue: Workload = async (url, lanes) => {
  const wire = await openWire(url);
  const queue = `bench-${process.pid}`;
  const unacked = new Map<number, (acked: Promise<unknown>) => void>();
  wire.stream("queue.subscribe", { queue, owner: "bench", page_size: windowDefault }, (item) => {
    const { message_id, lease_id, fencing_token, meta_etag, payload } = item;
    const n = numberIn(payload);
    const acked = unacked.get(n);
    assert(acked !== undefined && unacked.delete(n), "a message came twice");
    acked(wire.call("queue.ack", { queue, message_id, lease_id, fencing_token, meta_etag }));
  });
  let sent = 0;
  const cycle = async (): Promise<void> => {
    sent += 1;
    const acked = new Promise((resolve) => unacked.set(sent, resolve));
    await wire.call("queue.enqueue", { queue, body: JSON.stringify({ n: sent, pad }) });
    await acked;
  };
  return { cycles: Array.from({ length: lanes }, () => cycle), finish: wire.close };
};

export const wireLoads = {
  wireOneClient: counting({ wires: "one", calls: 2 }),
  wireClients: counting({ wires: "each", calls: 2 }),
  wireThreeCalls: counting({ wires: "each", calls: 3 }),
  wireQueue,
} as const;
