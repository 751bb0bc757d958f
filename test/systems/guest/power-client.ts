/**
 * `power-client.ts TASK NOTES NAME,URL...`: writes to stores and notes each acknowledgement on the
 * host, or looks for what is noted there. A write is lost if it is absent; an error is a failure.
 */
import { randomUUID } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, type Lockd, LockdError, openLockd } from "lockd";

export interface Finding {
  readonly name: string;
  readonly acknowledged: number;
  readonly lost: readonly string[];
}

interface Kind {
  write(lockd: Lockd, key: string, text: string): Promise<unknown>;
  /** Must leave the write in place, for the check after the next cut. */
  isThere(lockd: Lockd, key: string, text: string): Promise<boolean>;
}

const longMs = 1_800_000;
const long = { ttlMs: longMs };

const lease: Kind = {
  write: (lockd, key) => lockd.acquire(key, long),
  isThere: async (lockd, key) => !(await lockd.tryAcquire(key)).acquired,
};

const state: Kind = {
  write: (lockd, key, text) => lockd.withLease(key, long, (held) => held.save([text])),
  isThere: async (lockd, key, text) => (await lockd.loadOr(key, [""]))[0] === text,
};

const attachment: Kind = {
  write: (lockd, key, body) =>
    lockd.withLease(key, long, (held) => held.attachments.attach({ name: "file", body })),
  async isThere(lockd, key, text) {
    try {
      const file = await lockd.publicAttachments(key).retrieve({ name: "file" });
      return (await file.text()) === text;
    } catch (error) {
      if (error instanceof LockdError && error.code === "attachment_not_found") return false;
      throw error;
    }
  },
};

const message: Kind = {
  write: (lockd, key, text) => lockd.enqueue(key, text),
  async isThere(lockd, key, text) {
    const delivery = await lockd.dequeue(key, { owner: "finder", waitMs: 0 });
    const payload = await delivery?.payload.text();
    await delivery?.defer({ delayMs: 0 });
    return payload === text;
  },
};

const transaction: Kind = {
  write: (lockd, key, text) =>
    lockd.transaction(async (txn) => {
      const held = await txn.acquire({ key, ...long });
      await held.save([text]);
      await txn.enqueue(key, text);
    }),
  isThere: async (lockd, key, text) =>
    (await state.isThere(lockd, key, text)) && (await message.isThere(lockd, key, text)),
};

const kinds = { lease, state, attachment, message, transaction };
type Note = { readonly kind: keyof typeof kinds; readonly key: string; readonly bytes: number };

/** Small contents are part of their record, and large ones get a file. */
const sizes = [100, 16_000, 280_000];
const textOf = ({ key, bytes }: Note): string => "".padEnd(bytes, key);

async function writeEachKind(lockd: Lockd, notes: string): Promise<void> {
  for (const bytes of sizes) {
    for (const kind of Object.keys(kinds) as Note["kind"][]) {
      const note = { kind, key: randomUUID(), bytes };
      await kinds[kind].write(lockd, note.key, textOf(note));
      // The cut can tear a note, so each begins a new line, and counts only with its last bracket.
      appendFileSync(notes, `\n${JSON.stringify(note)}`);
    }
  }
}

async function find(lockd: Lockd, notes: string): Promise<Omit<Finding, "name">> {
  const lines = readFileSync(notes, "utf8").match(/^\{.*\}$/gm) ?? [];
  const lost: string[] = [];
  for (const line of lines) {
    const note: Note = JSON.parse(line);
    if (!(await kinds[note.kind].isThere(lockd, note.key, textOf(note)))) lost.push(line);
  }
  return { acknowledged: lines.length, lost };
}

const [task, notesName, ...places] = process.argv.slice(2);
const findings: Finding[] = [];

async function work(place: string): Promise<void> {
  const [name = "", url = ""] = place.split(",");
  const notes = `/exchange/${name}.${notesName}`;
  // A shared log's cache must go through the cut as well.
  const blobs = { env: { LOCKD_CACHE_DIR: `/mnt/${name}/cache` } };
  const patient = { keepAliveTimeoutMs: longMs, closeTimeoutMs: longMs };
  const lockd = url.startsWith("disk:")
    ? await openLockd({ ...patient, store: url, blobs })
    : createClient({ ...patient, endpoints: url, httpTimeoutMs: longMs });
  if (task === "find") {
    findings.push({ name, ...(await find(lockd, notes)) });
  } else {
    await writeEachKind(lockd, notes);
    console.log(name);
    while (task === "keep-writing") await writeEachKind(lockd, notes);
    if (task === "write-and-wait") await sleep(longMs);
  }
  await lockd.close({ releaseSessions: false });
}

await Promise.all(places.map(work));
if (task === "find") console.log(JSON.stringify(findings));
