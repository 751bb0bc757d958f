/** The attachment commands, end to end. */

import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { withVersion } from "../support/version-response.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeAll(() => {
  sandbox = new Sandbox();
});
afterAll(() => sandbox.remove());

function inSandbox(name: string): string {
  return path.join(sandbox.directory, name);
}

describe.concurrent("attachments", () => {
  test("put, list, get, delete and delete-all, inline", async () => {
    const env = await sandbox.acquire(["files"]);
    const run = (words: string[], input?: string) =>
      sandbox.run(["attachments", ...words], input === undefined ? { env } : { env, input });
    const bytes = randomBytes(200_000);
    writeFileSync(inSandbox("in.bin"), bytes);
    const put = await run(["put", "--name", "in.bin", "-f", "in.bin", "--content-type", "a/b"]);
    expect(JSON.parse(put.stdout)).toMatchObject({
      attachment: { name: "in.bin", size: 200_000, content_type: "a/b" },
      version: 1,
    });
    expect((await run(["put", "--name", "notes", "--file", "-"], "from stdin")).code).toBe(0);
    const none = await sandbox.run(["attachments", "list", "files", "--public"]);
    expect(JSON.parse(none.stdout)).toEqual({
      namespace: "default",
      key: "files",
      attachments: [],
    });
    const text = await run(["list", "--output", "text"]);
    expect(text.stdout).toMatch(/^in\.bin\t200000\t[0-9a-f-]{36}\nnotes\t10\t[0-9a-f-]{36}\n$/);
    const got = await run(["get", "--name", "in.bin", "-o", "out.bin"]);
    expect([got.code, got.stdout, got.stderr]).toEqual([0, "", ""]);
    expect(readFileSync(inSandbox("out.bin")).equals(bytes)).toBe(true);
    expect(statSync(inSandbox("out.bin")).mode & 0o777).toBe(0o600);
    const id = text.stdout.split("\t").at(-1)?.trim() ?? "";
    expect((await run(["get", "--id", id])).stdout).toBe("from stdin");
    await sandbox.run(["release"], { env });
    const published = await sandbox.run(["attachments", "get", "files", "--public", "--id", id]);
    expect(published.stdout).toBe("from stdin");
    const again = await sandbox.acquire(["files"]);
    const change = (words: string[]) =>
      sandbox.run(["client", "attachments", ...words], { env: again });
    const gone = await change(["delete", "--name", "nothing"]);
    expect(JSON.parse(gone.stdout)).toEqual({ deleted: false, version: 1 });
    const one = await change(["delete", "--name", "notes"]);
    expect(JSON.parse(one.stdout)).toEqual({ deleted: true, version: 2 });
    const all = await change(["delete-all"]);
    expect(JSON.parse(all.stdout)).toEqual({ deleted: 1, version: 2 });
  });

  test("the same through a server, which owns the store", async () => {
    const own = new Sandbox();
    try {
      const server = await own.serve(["--drain-grace", "0s"]);
      const env = await own.acquire(["served", "-s", server.url]);
      const words = ["attachments", "put", "-s", server.url, "--name", "ä b", "--file", "-"];
      const put = await own.run(words, { env, input: "over http" });
      expect(JSON.parse(put.stdout)).toMatchObject({ attachment: { name: "ä b", size: 9 } });
      const kept = await own.run([...words, "--prevent-overwrite"], { env, input: "other" });
      expect(JSON.parse(kept.stdout)).toMatchObject({ noop: true, attachment: { size: 9 } });
      await own.run(["release", "-s", server.url], { env });
      // Through the socket in the store directory, too.
      const got = await own.run(["attachments", "get", "served", "--public", "--name", "ä b"]);
      expect([got.stdout, got.code]).toEqual(["over http", 0]);
      server.child.kill("SIGTERM");
      expect((await server.ended).code).toBe(0);
    } finally {
      own.remove();
    }
  });

  test("missing and invalid input each have their exit code", async () => {
    const env = await sandbox.acquire(["codes"]);
    const run = (words: string[]) => sandbox.run(["attachments", ...words], { env });
    expect((await run(["get"])).code).toBe(2);
    expect((await run(["delete"])).code).toBe(2);
    expect((await run(["put", "--name", "f"])).code).toBe(2);
    const unreadable = await run(["put", "--name", "f", "-f", "no-such-file"]);
    expect([unreadable.code, unreadable.stderr]).toEqual([2, expect.stringContaining("no-such")]);
    expect((await run(["put", "--name", "f", "-f", sandbox.directory])).code).toBe(2);
    const absent = await run(["get", "--name", "f", "-o", "absent.bin"]);
    expect([absent.code, absent.stderr]).toEqual([3, expect.stringContaining("attachment_not_fo")]);
    expect(existsSync(inSandbox("absent.bin"))).toBe(false);
    writeFileSync(inSandbox("five"), "fives");
    const large = await run(["put", "--name", "f", "-f", "five", "--max-bytes", "4"]);
    expect([large.code, large.stderr]).toEqual([12, expect.stringContaining("too_large")]);
    const lost = await sandbox.run(["attachments", "list", "codes"], {
      env: { ...env, LOCKD_CLIENT_FENCING_TOKEN: "9" },
    });
    expect(lost.code).toBe(6);
    const noTxn = await sandbox.run(["attachments", "list"], {
      env: { ...env, LOCKD_CLIENT_TXN_ID: "" },
    });
    expect([noTxn.code, noTxn.stderr]).toEqual([2, expect.stringContaining("LOCKD_CLIENT_TXN_ID")]);
  });

  test("a download that breaks off leaves no file and ends with 8", async () => {
    const server = createServer(
      withVersion((_request, response) => {
        response.writeHead(200, { "Content-Length": "1000000", "X-Attachment-Size": "1000000" });
        response.write(randomBytes(200_000), () => response.destroy());
      }),
    );
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    try {
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const words = ["attachments", "get", "k", "--public", "-s", url, "--name", "f"];
      const broken = await sandbox.run([...words, "-o", "broken.bin"]);
      expect([broken.code, broken.stderr]).toEqual([8, expect.stringContaining("truncated")]);
      expect(readdirSync(sandbox.directory).filter((name) => name.startsWith("broken"))).toEqual(
        [],
      );
    } finally {
      server.close();
      server.closeAllConnections();
    }
  });

  test("a download with a wrong checksum leaves no file", async () => {
    const sum = "0".repeat(64);
    const server = createServer(
      withVersion((_request, response) => {
        response.writeHead(200, { "Content-Length": "4", "X-Attachment-SHA256": sum });
        response.end("four");
      }),
    );
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    try {
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const words = ["attachments", "get", "k", "--public", "-s", url, "--name", "f"];
      const damaged = await sandbox.run([...words, "-o", "damaged.bin"]);
      expect([damaged.code, damaged.stderr]).toEqual([8, expect.stringContaining("SHA-256")]);
      expect(existsSync(inSandbox("damaged.bin"))).toBe(false);
    } finally {
      server.close();
      server.closeAllConnections();
    }
  });
});
