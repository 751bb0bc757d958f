/** The transcripts of docs/operations/islands.md run in order, and print what the page shows. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "vitest";
import { shellWord } from "../../src/platform/text.ts";
import { machinesOf } from "../e2e/machines.ts";
import { needsProgram } from "../support/needs.ts";
import { realBucket } from "../support/services.ts";
import { until } from "../support/until.ts";
import { Terminal } from "../tui/support/tmux.ts";
import { shellBlocks } from "./documented-commands.ts";
import { pages } from "./pages.ts";

const page = pages().get("docs/operations/islands.md") ?? "";
const transcript = [...page.matchAll(/```console\n(.*?)```/gs)].map(([, text]) => text).join("");
const transfer = shellBlocks(page).find((block) => block.includes("lockd mutate")) ?? "";

/** Hides what differs between runs: tokens, hashes, counters, leader, version and column widths. */
function normalised(text: string): string {
  return text
    .replace(/(:\d+\/[ic])\S{8,}/g, "$1TOKEN")
    .replace(/\b[\da-f]{12}\b/g, "HASH")
    .replace(/^leader +(eu|us) \(\S+\), term \d+$/m, "leader")
    .replace(/^version +[\d.]+:/m, "version")
    .replace(/epoch \d+/, "epoch")
    .replace(/ +/g, " ")
    .trim();
}

test("the transcript", { timeout: 240_000 }, async (context) => {
  const { expect } = context;
  needsProgram("tmux", context);
  const bucket = await realBucket("minio", context);
  const { host, pathname } = new URL(bucket.url);
  const witness = `aws:/${pathname}?endpoint=${host}&insecure=true&region=us-east-1`;
  const { sandbox, ...machines } = await machinesOf(context, ["eu", "us", "pc"], {
    AWS_ACCESS_KEY_ID: bucket.env.LOCKD_S3_ACCESS_KEY_ID,
    AWS_SECRET_ACCESS_KEY: bucket.env.LOCKD_S3_SECRET_ACCESS_KEY,
    AWS_EC2_METADATA_DISABLED: "true",
  });
  const { eu, us, pc } = machines;
  writeFileSync(path.join(sandbox.directory, "transfer.sh"), transfer);
  const steps = transcript
    .replaceAll("eu.example.org:9341", eu.address)
    .replaceAll("us.example.org:9341", us.address)
    .replaceAll("aws://my-bucket/witness?region=eu-north-1", witness)
    .split(/^(?=\w+\$ )/m)
    .map((step) => /^(\w+)\$ ([^\n]*)\n(.*)$/s.exec(step) ?? []);
  expect(steps).toHaveLength(8);
  /** The real token for each shortened one on the page. */
  const tokens = new Map<string, string>();
  const tokensIn = (text: string) => text.match(/\S+:\d+\/[ic]\S{8,}/g) ?? [];

  for (const [, name, printed = "", expected = ""] of steps) {
    const machine = machines[name as keyof typeof machines];
    const line = printed.replace(/\S+…\S+/, (short) => tokens.get(short) ?? "");
    let read = async (): Promise<string> => {
      const { code, stdout, stderr } = await machine.shell(line);
      return code === 0 ? stdout : `exit code ${code}: ${stdout}${stderr}`;
    };
    if (/^lockd tc (init|join)/.test(line)) {
      const env = { ...sandbox.env, ...machine.env, LOCKD_LISTEN: machine.address };
      const script = path.join(machine.home, "start.sh");
      const exports = Object.entries(env).filter(([key]) => /^\w+$/.test(key) && key !== "TERM");
      const lines = exports.map(([key, value]) => `export ${key}=${shellWord(value ?? "")}`);
      writeFileSync(script, `${lines.join("\n")}\n${line}\ncat\n`);
      const terminal = new Terminal(`sh ${script}`, { columns: 250, rows: 40 });
      context.onTestFinished(() => terminal.close());
      // A busy machine may add warnings of the server's log.
      read = async () => terminal.screen().replace(/^\{.*\n/gm, "");
    }
    const check = async (): Promise<string> => {
      const output = await read();
      expect(normalised(output), line).toBe(normalised(expected));
      return output;
    };
    // A screen fills, and a list shows the last poll, so those two are read again.
    const output = await (/^lockd tc (init|join|list)/.test(line) ? until(check) : check());
    for (const [at, short] of tokensIn(expected).entries()) {
      tokens.set(short, tokensIn(output)[at] ?? "");
    }
    if (!line.startsWith("lockd run")) continue;
    expect(await pc.output("get", "accounts/anna", "--public")).toMatch(/"balance": ?-10\b/);
    expect(await us.output("get", "accounts/bert", "--public")).toMatch(/"balance": ?10\b/);
    const vote = await pc.run(["tc", "vote", "eu"]);
    expect(vote).toMatchObject({ code: 7, stderr: expect.stringContaining("--coordinator") });
  }
});
