/** The parts of ioredis and redlock that the loads use. */
import { peerPackage } from "./packages.ts";

export interface Redis {
  get(key: string): Promise<string | null>;
  set(key: string, value: string): Promise<unknown>;
  script(verb: "LOAD", source: string): Promise<string>;
  evalsha(hash: string, keyCount: number, ...words: readonly string[]): Promise<unknown>;
  disconnect(): void;
}

interface Redlock {
  lock(key: string, ttlMs: number): Promise<{ unlock(): Promise<void> }>;
}

interface RedlockOptions {
  /** Negative: unlimited. */
  readonly retryCount?: number;
}

export function redisAt(url: string): Redis {
  const { Redis } = peerPackage<{ Redis: new (url: string) => Redis }>("ioredis");
  return new Redis(url.replace("http:", "redis:"));
}

export function redlockOn(redis: Redis, options: RedlockOptions = {}): Redlock {
  type Constructor = new (clients: readonly Redis[], options: RedlockOptions) => Redlock;
  return new (peerPackage<Constructor>("redlock"))([redis], options);
}
