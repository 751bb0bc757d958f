/**
 * Channels by LISTEN and NOTIFY. A NOTIFY holds a lock of the whole cluster through its commit, so
 * it is a transaction of its own, which writes nothing and waits for no disk or standby. Listeners
 * share an advisory lock, by which a sender sees whether to notify at all.
 */
import { addAbortSignal } from "node:stream";
import type { PoolClient } from "pg";
import { SystemClock } from "../../../../platform/clock.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { pause } from "../../../../ports/clock.ts";
import type { PostgresUrl } from "../../../../storage/store-url.ts";
import { literal, openPool } from "../../../sql/entry.ts";
import type { ChannelListener, Channels, ListenRefusal } from "../log/log-ports.ts";
import type { PostgresBlobs } from "./postgres-blobs.ts";
import { stallMsDefault } from "./request-timeouts.ts";

/** How often a listener checks that its server responds, and still has connections to spare. */
const heartbeatMs = 10_000;

/** Nobody listens while more than this share of a limit on connections is in use. */
const connectionShareMax = 0.8;

const sessionSql = `SELECT pg_backend_pid() AS pid,
  count(*) > ${connectionShareMax} * current_setting('max_connections')::int
  OR count(*) FILTER (WHERE usename = session_user) > ${connectionShareMax} *
    (SELECT nullif(rolconnlimit, -1) FROM pg_roles WHERE rolname = session_user)
  OR count(*) FILTER (WHERE datname = current_database()) > ${connectionShareMax} *
    (SELECT nullif(datconnlimit, -1) FROM pg_database WHERE datname = current_database()) AS crowded
  FROM pg_stat_activity WHERE datname IS NOT NULL AND usename IS NOT NULL`;

/** The server must drop a dead or frozen listener, for which it would keep all notifications. */
const settingsSql = `SET tcp_keepalives_idle = 30; SET tcp_keepalives_interval = 2;
  SET tcp_user_timeout = '60s'; SET lock_timeout = '3s'`;

const nameOf = (channel: string): string => `lockd_${channel}`;
const lockOf = (channel: string): string => `x'${channel}'::bigint`;

export class PostgresChannels implements Channels {
  readonly #url: PostgresUrl;
  readonly #settings: BlobSettings;
  readonly #blobs: Pick<PostgresBlobs, "select">;
  readonly #clock = new SystemClock();

  constructor(url: PostgresUrl, settings: BlobSettings, blobs: Pick<PostgresBlobs, "select">) {
    this.#url = url;
    this.#settings = settings;
    this.#blobs = blobs;
  }

  async send(channel: string, payload: string, signal: AbortSignal): Promise<"heard" | "unheard"> {
    const text = `SELECT pg_notify('${nameOf(channel)}', ${literal(payload)})
      WHERE NOT pg_try_advisory_xact_lock(${lockOf(channel)})`;
    const { rows } = await this.#blobs.select(text, { verb: "check", signal });
    return rows.length > 0 ? "heard" : "unheard";
  }

  async listen(
    channel: string,
    { onListening, onPayload }: ChannelListener,
    signal: AbortSignal,
  ): Promise<ListenRefusal | undefined> {
    const lost = new AbortController();
    const ended = AbortSignal.any([signal, lost.signal]);
    const pool = await openPool(this.#url.connection, {
      max: 1,
      onSocket: (socket) => addAbortSignal(ended, socket.unref()),
      env: this.#settings.env,
    });
    const ask = (client: PoolClient, text: string) => {
      const timer = this.#clock.schedule(stallMsDefault, () => lost.abort());
      return client.query(text).finally(() => timer.cancel());
    };
    let client: PoolClient | undefined;
    try {
      client = await pool.connect();
      client.on("error", () => lost.abort());
      client.on("notification", ({ payload = "" }) => onPayload(payload));
      for (let isListening = false; !ended.aborted; isListening = true) {
        const { pid, crowded } = (await ask(client, sessionSql)).rows[0];
        // A pooler announces a process id of its own making. A LISTEN would stay on the pooled
        // session, whose later users would get the notifications. pg has no documented way to
        // read the announced id; if this field goes, nobody listens, and waiters poll.
        if (pid !== Reflect.get(client, "processID")) return "pooler";
        if (crowded) return "crowded";
        if (!isListening) {
          const lock = `SELECT pg_advisory_lock_shared(${lockOf(channel)})`;
          await ask(client, `${settingsSql}; ${lock}; LISTEN ${nameOf(channel)}`);
          onListening();
        }
        await pause(this.#clock, heartbeatMs, ended);
      }
      return undefined;
    } finally {
      client?.release(true);
      void pool.end();
      lost.abort();
    }
  }
}
