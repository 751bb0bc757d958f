/** The commands that operate a queue, with real processes. */
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { EncryptedPlace } from "../features/encryption/storage/encrypted-place.ts";
import { realBucket } from "../support/services.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeEach(() => {
  sandbox = new Sandbox();
});
afterEach(() => sandbox.remove());

/** The output of a command that must succeed. */
async function lockd(line: string, input = ""): Promise<string> {
  const { code, stdout, stderr } = await sandbox.run(line.split(" "), { input });
  expect(code, `${line}: ${stderr}`).toBe(0);
  return stdout;
}

const json = async (line: string) => JSON.parse(await lockd(`${line} --json`));

function send(count: number): Promise<string> {
  const lines = Array.from({ length: count }, (_, at) => `{"payload": "job ${at}"}\n`);
  return lockd("enqueue jobs --jsonl -", lines.join(""));
}

async function serve(...words: readonly string[]) {
  const server = await sandbox.serve(["--disable-mtls", ...words]);
  const kill = async (): Promise<void> => {
    server.child.kill("SIGKILL");
    await server.ended;
  };
  onTestFinished(kill);
  return kill;
}

/** Every command once. `interrupt` runs while the queue is paused. */
async function incident(interrupt = async () => {}): Promise<void> {
  await send(5);
  expect(await lockd("queue pause jobs")).toBe("paused=true rate=none\n");
  expect(await json("queue set jobs --rate 1/h")).toEqual({ paused: true, rate: "1/h" });
  const [{ message_id: id }] = await json("queue peek jobs --limit 1");
  expect(await json(`queue show jobs ${id}`)).toMatchObject({ payload: "job 0", attempts: 0 });
  expect(await lockd(`queue cancel jobs ${id}`)).toBe("cancelled, was ready\n");
  await interrupt();
  expect(await lockd("queue ls")).toMatch(/jobs +4 .* paused, 1\/h +\S+ +- +0\n/);
  const work = () => lockd("work jobs --no-wait -- cat");
  expect(await work()).toBe("");
  await lockd("queue resume jobs");
  expect((await Promise.all([work(), work(), work()])).join("")).toBe("job 1");
  expect(await lockd("queue purge jobs --dry-run")).toBe("would be purged: 3\n");
  expect(await json("queue purge jobs --yes")).toEqual({ purged: 3, in_flight: 0 });
  await lockd("queue set jobs --rate none");
  expect(await json("queue ls")).toEqual([]);
}

test("an incident without a server", () => incident());

test("an incident on a bucket, without a server", async (context) => {
  const { url, env } = await realBucket("minio", context);
  Object.assign(sandbox.env, env, { LOCKD_STORE: url });
  await incident();
});

test("an incident on an encrypted store, whose server is killed and restarted", async () => {
  const bundle = new EncryptedPlace().bundle("old");
  const kill = await serve("--bundle", bundle);
  await incident(async () => {
    await kill();
    await serve("--bundle", bundle);
  });
});

test("an incident that goes on in a restored store", () =>
  incident(async () => {
    await lockd("backup copy.lockd");
    sandbox.env.LOCKD_STORE = `disk://${sandbox.directory}/restored`;
    await lockd("restore copy.lockd");
  }));

test.each(["--visibility=20m", "--transaction"])(
  "a cancel stops the command of lockd work %s, which goes on",
  async (flag) => {
    await send(2);
    const job = `job=$(cat); echo "$job" >&2; [ "$job" = "job 1" ] || exec sleep 600`;
    const worker = sandbox.start(["work", "jobs", flag, "--no-wait", "--", "sh", "-c", job]);
    onTestFinished(() => void worker.child.kill());
    await worker.waitForStderr("job 0");
    const [{ message_id: id }] = await json("queue peek jobs");
    expect(await lockd(`queue cancel jobs ${id}`)).toBe("cancelled, was in_flight\n");
    const { code, stderr } = await worker.ended;
    expect(stderr).toMatch(/stopping the command.*job 1/s);
    expect(code).toBe(0);
    expect(await json("queue ls")).toEqual([]);
  },
);

test("a pause of a mistyped queue says that it is empty; a wrong rate is refused", async () => {
  expect((await sandbox.run(["queue", "pause", "jbos"])).stderr).toContain("jbos has no messages");
  await lockd("queue resume jbos");
  const refused = await sandbox.run(["queue", "set", "jobs", "--rate", "100/min"]);
  expect(refused.stderr).toMatch(/min is no period.*100\/m/);
  expect(await json("queue ls")).toEqual([]);
});
