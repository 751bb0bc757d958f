/** The cycles of the peers, by clients that are as cheap as clients can be. */
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { expectOk, field, pad } from "../support/cycles.ts";
import { HttpConnection } from "../support/http-connection.ts";
import { overHttp, type Workload } from "../support/load.ts";

/** Enough for Redis and beanstalkd: a reply is a line, which may announce a body. */
class LineConnection {
  readonly #socket: Socket;
  #received = "";
  #settle: ((reply: string) => void) | undefined;

  constructor(url: string) {
    const { port, hostname } = new URL(url);
    this.#socket = connect(Number(port), hostname).setNoDelay(true);
    this.#socket.on("data", (chunk) => {
      this.#received += chunk.toString("latin1");
      const body = /^(?:\$|RESERVED \d+ )(\d+)\r\n/.exec(this.#received);
      const need = body === null ? 0 : body[0].length + Number(body[1]) + 2;
      if (!this.#received.endsWith("\r\n") || this.#received.length < need) return;
      const reply = this.#received;
      this.#received = "";
      this.#settle?.(reply);
    });
  }

  send(text: string): Promise<string> {
    return new Promise((resolve) => {
      this.#settle = resolve;
      this.#socket.write(text, "latin1");
    });
  }

  close(): void {
    this.#socket.destroy();
  }
}

function overLines(
  cycle: (connection: LineConnection, key: string, round: number) => Promise<void>,
): Workload {
  return (url, lanes) => {
    const connections = Array.from({ length: lanes }, () => new LineConnection(url));
    return {
      cycles: connections.map(
        (one, lane) => (round) => cycle(one, `${process.pid}/${lane}`, round),
      ),
      finish: () => {
        for (const connection of connections) connection.close();
      },
    };
  };
}

function command(...words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;
}

/** Each round reads what the one before has written. */
function assertRead(reply: string, round: number): void {
  assert(round === 0 ? reply === "$-1\r\n" : reply.includes(`\n${round}x`), reply);
}

const ifHeld = "if redis.call('get',KEYS[1])==ARGV[1] then";
const release = "return redis.call('del',KEYS[1]) end";

/** The recipe of Redis' manual: SET NX PX, GET, SET, compare-and-delete. */
const redis = overLines(async (connection, key, round) => {
  const lock = `lock:${key}`;
  const state = `state:${key}`;
  const token = `${key}-${round}`;
  assert.equal(await connection.send(command("SET", lock, token, "NX", "PX", "30000")), "+OK\r\n");
  assertRead(await connection.send(command("GET", state)), round);
  assert.equal(await connection.send(command("SET", state, `${round + 1}${pad}`)), "+OK\r\n");
  const releasing = command("EVAL", `${ifHeld} ${release}`, "1", lock, token);
  assert.equal(await connection.send(releasing), ":1\r\n");
});

const takeAndRead =
  "if redis.call('set',KEYS[1],ARGV[1],'NX','PX',30000) then return redis.call('get',KEYS[2]) end";
const writeAndRelease = `${ifHeld} redis.call('set',KEYS[2],ARGV[2]) ${release}`;

/** The same in two scripts: as many trips and syncs as lockd's two calls. */
const redisScripts = overLines(async (connection, key, round) => {
  const held = ["2", `lock:${key}`, `state:${key}`, `${key}-${round}`];
  assertRead(await connection.send(command("EVAL", takeAndRead, ...held)), round);
  const writing = command("EVAL", writeAndRelease, ...held, `${round + 1}${pad}`);
  assert.equal(await connection.send(writing), ":1\r\n");
});

/** put, reserve of whatever is first, delete: all lanes share one tube. */
const beanstalkd = overLines(async (connection, _key, round) => {
  const payload = JSON.stringify({ n: round, pad });
  assert.match(
    await connection.send(`put 0 0 30 ${payload.length}\r\n${payload}\r\n`),
    /^INSERTED/,
  );
  const id = /^RESERVED (\d+)/.exec(await connection.send("reserve-with-timeout 10\r\n"))?.[1];
  assert.equal(await connection.send(`delete ${id}\r\n`), "DELETED\r\n");
});

/** Compare-and-create, put, delete, over the JSON gateway; all locks share one lease. */
const etcd: Workload = async (url, lanes) => {
  const granting = new HttpConnection(url);
  const lease = field(expectOk(await granting.post("/v3/lease/grant", '{"TTL":600}')).body, "ID");
  granting.close();
  return await overHttp(async (connection, lane, round) => {
    const post = async (path: string, body: object): Promise<string> =>
      expectOk(await connection.post(`/v3/kv/${path}`, JSON.stringify(body))).body;
    const key = btoa(`lock/${lane}`);
    const compare = [{ key, target: "CREATE", result: "EQUAL", create_revision: "0" }];
    const success = [{ request_put: { key, value: btoa("me"), lease } }];
    assert.equal(field(await post("txn", { compare, success }), "succeeded"), "true");
    await post("put", { key: btoa(`state/${lane}`), value: btoa(`${round}${pad}`) });
    assert.equal(field(await post("deleterange", { key }), "deleted"), "1");
  })(url, lanes);
};

export const peerLoads = { redis, redisScripts, beanstalkd, etcd } as const;
