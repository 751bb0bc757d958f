/** When a command says that `LOCKD_STORE` is overridden, and when that would be noise. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { ignoredStoreWarning } from "../../../src/cli/connection/ignored-store.ts";
import { type ConnectInput, clientConfig, selectMode } from "../../../src/cli/connection/mode.ts";
import { at, run, useAuthPlace } from "../auth/auth-sandbox.ts";

useAuthPlace();

interface Situation extends Partial<ConnectInput> {
  readonly file?: string;
  readonly context?: string;
}

async function warningIn({ file = "", context, flags = {}, ...rest }: Situation) {
  mkdirSync(at(""), { recursive: true });
  writeFileSync(at("config.yaml"), file);
  if (context !== undefined) {
    await run("context:add", "c", context);
    await run("context:use", "c");
  }
  const env = { LOCKD_CONFIG_DIR: at(""), LOCKD_STORE: "disk:///a", ...rest.env };
  const input: ConnectInput = { ...rest, flags, typed: new Set(Object.keys(flags)), env };
  const config = await clientConfig(input);
  return await ignoredStoreWarning(input, config, selectMode(input, config));
}

const server = "http://127.0.0.1:1";
const onServer = { LOCKD_CLIENT_SERVER: server };
const leased = { LOCKD_CLIENT_STORE: "disk:///b", LOCKD_CLIENT_LEASE: "id" };
const dockerfile = readFileSync(new URL("../../../Dockerfile", import.meta.url), "utf8");

test.each<[string, Situation]>([
  ["client.store", { file: "client: { store: 'postgres://u:secret@127.0.0.1/d' }" }],
  ["client.server", { file: `client: { server: '${server}' }` }],
  ["client.island", { file: `client: { island: us, islands: { us: { server: '${server}' } } }` }],
  ["context c", { context: "--store=disk:///b" }],
  ["context c", { context: "--store=disk:///b", flags: { inline: true } }],
  ["context c", { context: `--server=${server}` }],
  ["LOCKD_CLIENT_SERVER", { env: { ...onServer, LOCKD_STORE: "s3://u:secret@127.0.0.1/b" } }],
  ["LOCKD_CLIENT_SERVER", { env: onServer, file: `self: ${server}\nstore: disk:///b` }],
  ["LOCKD_CLIENT_STORE", { env: leased, commandId: "acquire" }],
  ["LOCKD_CLIENT_STORE", { env: leased, commandId: "queue:purge" }],
])("%s is named in %j", async (source, situation) => {
  const warning = await warningIn(situation);
  expect(warning).toContain(`${source} names`);
  expect(warning).not.toContain("secret");
});

test.each<[string, Situation]>([
  ["it is used", { file: "store: disk:///b" }],
  ["it is spelled otherwise", { context: "--store=disk:///a/" }],
  [
    "only its password differs",
    {
      env: {
        LOCKD_STORE: "postgres://u:p@127.0.0.1/d",
        LOCKD_CLIENT_STORE: "postgres://u@127.0.0.1/d",
      },
    },
  ],
  ["its socket is named", { env: { LOCKD_CLIENT_SERVER: "unix:///a/lockd.sock" } }],
  ["its server is named", { env: { ...onServer, LOCKD_SELF: server } }],
  [
    "the image has set it",
    { env: { ...onServer, LOCKD_STORE: /LOCKD_STORE=(\S+)/.exec(dockerfile)?.[1] } },
  ],
  ["a flag overrides it", { flags: { store: "disk:///b" } }],
  ["run has exported its server", { env: { ...onServer, LOCKD_RUN_LEASES: "id" } }],
  ["the command uses the shell's lease", { env: leased, commandId: "release" }],
])("there is no warning if %s", async (_why, situation) => {
  expect(await warningIn(situation)).toBeUndefined();
});
