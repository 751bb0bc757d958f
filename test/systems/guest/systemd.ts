/** Follows `deploy/systemd/README.md`, with its own commands and the unchanged units. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { asTester, check, sh, until } from "./shell.ts";

process.chdir("deploy/systemd");
const blocks = readFileSync("README.md", "utf8").match(/(?<=^```sh\n)[^`]*/gm) ?? [];
const blockWith = (text: string): string =>
  blocks.find((block) => block.includes(text)) ?? assert.fail(`no block has ${text}`);

const show = (property: string, unit = "lockd"): Promise<string> =>
  sh(`systemctl show --value --property ${property} ${unit}`);
const client = (words: string): Promise<string> => sh(`cd && lockd ${words}`, asTester);
const save = (step: number) => client(`run job -- lockd update -d '{"step":${step}}'`);
const savedStep = async () => JSON.parse(await client("get job --public")).step;
const backups = "/var/lib/lockd-backups";

await sh("hostname locks-a && echo 127.0.0.1 locks-a >>/etc/hosts");
const printed = await check("the page's commands install and start the server", async () => {
  await sh(blockWith("useradd"));
  return await sh(blockWith("auth new ca"));
});

await check("it runs as its own user, within the unit's restrictions", async () => {
  const pid = await show("MainPID");
  assert.equal(await sh(`ps -o user= ${pid}`), "lockd");
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  for (const line of [/^CapBnd:\s0+$/m, /^NoNewPrivs:\s1$/m, /^Seccomp:\s2$/m]) {
    assert.match(status, line);
  }
  assert.match(await sh(`findmnt --task ${pid} --noheadings --output VFS-OPTIONS /`), /^ro,/);
});

await check("an invited client writes, attaches a large file and queries", async () => {
  await client(/(?<=lockd )connect .*/.exec(printed)?.[0] ?? assert.fail(printed));
  await save(1);
  await sh("head --bytes 20M /dev/zero >~/large", asTester);
  await client("run job -- lockd attachments put --name large --file large");
  assert.match(await client("query /step=1 --refresh wait_for"), /job/);
});

await check("a reload keeps the process", async () => {
  const pid = await show("MainPID");
  await sh("systemctl reload lockd");
  assert.equal(await savedStep(), 1);
  assert.equal(await show("MainPID"), pid);
});

await check("systemd restarts the server after kill -9", async () => {
  await sh(`kill -9 ${await show("MainPID")}`);
  await until("the restart", async () => (await show("NRestarts")) === "1");
  await until("the server", async () => (await show("ActiveState")) === "active");
  assert.equal(await savedStep(), 1);
});

await check("the timer is set, and its backup works beside the server", async () => {
  assert.equal(await show("ActiveState", "lockd-backup.timer"), "active");
  // At 03:00 it would start a backup amid the checks below.
  await sh("systemctl stop lockd-backup.timer && systemctl start lockd-backup");
  assert.equal(readdirSync(backups).length, 1);
});

await check("the server stops cleanly, and the backup works without it", async () => {
  await save(2);
  await sh(`systemctl stop lockd && rm ${backups}/*`);
  assert.equal(await show("Result"), "success");
  await sh("systemctl start lockd-backup");
});

await check("the page's restore brings the state back", async () => {
  await sh("mv /var/lib/lockd /var/lib/lockd.old");
  await sh(`file=${backups}/${readdirSync(backups)[0]}\n${blockWith("lockd-admin restore")}`);
  assert.equal(await savedStep(), 2);
});
