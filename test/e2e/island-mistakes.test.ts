/** What the commands say about copied directories, and addresses that mean another server. */
import { cpSync, renameSync, rmSync } from "node:fs";
import path from "node:path";
import { test } from "vitest";
import { until } from "../support/until.ts";
import { type Machine, machinesOf } from "./machines.ts";

const timeout = 240_000;
const storeOf = ({ directory }: Machine): string => path.join(directory, "store");

test("a duplicate joins after the advised steps, with its token", { timeout }, async (context) => {
  const { expect } = context;
  const { eu, ap, us } = await machinesOf(context, ["eu", "ap", "us"]);
  await ap.output("enqueue", "kept", "--data", "x");
  await eu.setUp("init", "eu");
  const token = await eu.token("us");
  const join = (...flags: string[]) => us.run(["tc", "join", token, "--no-serve", ...flags]);

  const filter = (file: string): boolean => file !== storeOf(eu);
  cpSync(eu.directory, us.directory, { recursive: true, filter });
  const cloned = "belongs to the island eu: if it was copied from that machine";
  expect((await join()).stderr).toContain(cloned);
  expect((await join("--listen", us.address)).stderr).toContain(cloned);
  rmSync(us.directory, { recursive: true });

  cpSync(storeOf(ap), storeOf(us), { recursive: true });
  await ap.setUp("join", await eu.token("ap"));
  await ap.kill();
  const { code, stderr } = await join("--listen", us.address);
  expect(stderr).toContain("its store has the backend hash of the island ap");
  expect(code).toBe(8);
  expect(us.files()).not.toHaveProperty("config.yaml");

  const [backup = "", restore = ""] = stderr.match(/lockd (backup|restore) [^,;]+/g) ?? [];
  expect(await us.shell(backup)).toMatchObject({ code: 0 });
  renameSync(storeOf(us), `${storeOf(us)}.old`);
  expect(await us.shell(restore)).toMatchObject({ code: 0 });
  await ap.serve();
  expect(await us.setUp("join", token)).toMatchObject({ joined: true });
  expect(await eu.output("queue", "list", "--island", "us")).toContain("kept");
  expect(await join()).toMatchObject({ code: 0 });

  const list = (...flags: string[]) => eu.run(["queue", "list", "--server", us.url, ...flags]);
  const ofUs = { code: 0, stdout: expect.stringContaining("kept") };
  const warning = expect.stringMatching(/^warning: --island eu is ignored, .* of the island us/);
  expect(await list("--island", "eu")).toMatchObject({ ...ofUs, stderr: warning });
  expect(await list("--island", "eu", "--json")).toMatchObject({ ...ofUs, stderr: warning });
  expect(await list("--island", "us")).toMatchObject({ ...ofUs, stderr: "" });
});

test("tc leave takes a standby's address only while it runs", { timeout }, async (context) => {
  const { expect } = context;
  const { eu, us, standby, ap, sandbox } = await machinesOf(context, ["eu", "us", "standby", "ap"]);
  const store = ["--store", `disk://${sandbox.directory}/store?shared=1`];
  await eu.setUp("init", "eu");
  await us.setUp("join", await eu.token("us"), ...store);
  const key = ["--storage-key", path.join(us.directory, "server.pem")];
  await standby.setUp("join", await eu.token("us", "--standby"), ...store, ...key);
  await until(async () => (await eu.output("tc", "list")).includes(`us (${standby.url})`));
  await standby.kill();
  const leave = () => eu.run(["tc", "leave", standby.url, "--yes"]);
  const stderr = expect.stringContaining("to make the whole island leave: lockd tc leave us");
  expect(await leave()).toMatchObject({ code: 2, stderr });
  await standby.serve();
  expect(await leave()).toMatchObject({ code: 0, stdout: expect.stringContaining("us has left") });

  const flags = ["--listen", standby.address, "--no-serve"];
  const reused = await ap.run(["tc", "join", await eu.token("ap"), ...flags]);
  const warning = `warning: ${standby.url} used to belong to the island us; clients`;
  expect(reused.stderr).toContain(warning);
});
