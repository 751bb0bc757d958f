/** The local cache when its process is killed, and when its disk is full. */
import { fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { rmSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { mountTmpfs } from "../../../../support/own-file-system.ts";
import { until } from "../../../../support/until.ts";
import { replicaIn } from "./cache-process.ts";
import { CachedLog, put, textOf } from "./cached-log.ts";

test("a killed process leaves the records of exactly the frame at its position", async () => {
  const { root } = new CachedLog();
  const child = fork(path.join(import.meta.dirname, "cache-process.ts"), [root], {
    execArgv: [],
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const [taken] = (await once(child, "message")) as [number];
  child.kill("SIGKILL");
  await once(child, "exit");
  const replica = await replicaIn(root);
  const { number } = replica.position;
  // At most five segments were only in memory.
  expect(number).toBeGreaterThan(taken - 250);
  expect(replica.list("", { limit: 9 }).names).toEqual(["k/last", `q/${number}`]);
  expect(replica.get("k/last")?.bytes.toString()).toBe(String(number));
  await replica.close();
});

test("a full disk stops a server's writes until there is room; commands go on", async (context) => {
  const log = new CachedLog();
  onTestFinished(mountTmpfs(log.root, "size=40m") ?? context.skip("needs the right to mount"));
  const server = await log.server();
  await put(server, "k/kept", "before");
  const ballast = path.join(log.root, "ballast");
  const fill = (): void =>
    expect(() => writeFileSync(ballast, Buffer.alloc(41 * 1024 * 1024))).toThrow("ENOSPC");
  fill();
  const value = randomBytes(500_000);
  let written = 0;
  const writing = async (): Promise<void> => {
    for (; written < 40; written += 1) await put(server, `k/${written}`, value);
  };
  const message = expect.stringMatching(/no room for the local cache.*LOCKD_CACHE_DIR/);
  await expect(writing()).rejects.toMatchObject({ kind: "full", message });
  expect(await textOf(server, "k/kept")).toBe("before");
  rmSync(ballast);
  await until(() => put(server, "k/kept", "after"));
  await server.close();

  const other = path.join(log.root, "other");
  fill();
  // Room to make a cache, but not to load it.
  writeFileSync(ballast, Buffer.alloc(statSync(ballast).size - 300_000));
  const command = await log.command(other);
  expect([command.log?.cache, await textOf(command, "k/kept")]).toEqual([undefined, "after"]);
  expect((await command.list("k/", { limit: 99 })).names).toHaveLength(written + 1);
  await command.close();
});
