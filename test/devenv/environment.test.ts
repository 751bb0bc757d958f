/** The compose file fits together, and its lockd services work when run as plain processes. */
import { X509Certificate } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { createServer } from "node:http";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { freePort } from "../../examples/support/free-port.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { startCollector } from "../support/otlp-collector.ts";
import { realBucket } from "../support/services.ts";

interface Service {
  readonly command?: readonly string[];
  readonly entrypoint?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly ports?: readonly string[];
  readonly volumes?: readonly string[];
}

const devenv = path.join(import.meta.dirname, "../../devenv");
const textOf = (file: string): string => readFileSync(path.resolve(devenv, file), "utf8");
const { services, volumes } = parse(textOf("docker-compose.yaml"), { merge: true }) as {
  readonly services: Readonly<Record<string, Service>>;
  readonly volumes: object;
};

describe("the compose file", () => {
  test("publishes each port once, on 127.0.0.1", () => {
    const ports = Object.values(services).flatMap((service) => service.ports ?? []);
    expect(ports.filter((port) => !/^127\.0\.0\.1:\d+:\d+$/.test(port))).toEqual([]);
    expect(new Set(ports.map((port) => port.split(":")[1])).size).toBe(ports.length);
  });

  test("mounts only what exists", () => {
    const mounts = Object.values(services).flatMap((service) => service.volumes ?? []);
    const sources = mounts.map((mount) => mount.split(":")[0] ?? "");
    const isThere = (source: string): boolean =>
      source.startsWith(".") ? existsSync(path.join(devenv, source)) : source in volumes;
    expect(sources.filter((source) => !isThere(source))).toEqual([]);
  });

  test.for(["lockd", "lockd-b"])("gives %s a bucket that is made, and its own CA", (name) => {
    const { environment, volumes: [config] = [], ports = [] } = services[name] ?? {};
    const bucket = new URL(environment?.LOCKD_STORE ?? "").pathname;
    expect(services["minio-init"]?.entrypoint).toContain(`store${bucket}`);
    const users = Object.keys(services).filter((one) => services[one]?.volumes?.[0] === config);
    expect(users).toEqual([`${name}-init`, name]);
    const { host } = new URL(services[`${name}-init`]?.environment?.DEVENV_SERVER ?? "");
    expect(ports).toContain(`${host}:9341`);
  });
});

describe("as processes", () => {
  const sandbox = new Sandbox();
  const out = path.join(sandbox.directory, "devenv/out");
  const own = { LOCKD_CONFIG_DIR: sandbox.env.LOCKD_CONFIG_DIR };
  const init = async (): Promise<void> => {
    const given = { ...own, ...sandbox.pathEnv(), DEVENV_OUT: out, DEVENV_USER: "" };
    const env = { ...services["lockd-init"]?.environment, ...given };
    const ended = await sandbox.runProgram(["sh", path.join(devenv, "init.sh")], { env });
    expect(ended, ended.stderr).toMatchObject({ code: 0 });
  };
  beforeAll(init);
  afterAll(() => sandbox.remove());

  test("init publishes keys only to their owner, and a second run changes nothing", async () => {
    const files = () =>
      readdirSync(out).map((name) => {
        const { mode, mtimeMs } = statSync(path.join(out, name));
        return { name, mode: mode & 0o777, mtimeMs, text: textOf(path.join(out, name)) };
      });
    const first = files();
    const bundles = [1, 2, 3, 4, 5].map((number) => `client-${number}.pem`).concat("tc-client.pem");
    expect(first.filter(({ mode }) => mode === 0o600).map(({ name }) => name)).toEqual(bundles);
    const open = first.filter(({ mode }) => mode !== 0o600);
    expect(open.map(({ name }) => name)).toEqual(["ca.crt", "env", "server.crt"]);
    for (const { text } of open) expect(text).not.toMatch(/[ _]KEY/);
    const server = new X509Certificate(textOf(path.join(out, "server.crt")));
    expect(server.checkHost("lockd")).toBe("lockd");
    expect(server.verify(new X509Certificate(textOf(path.join(out, "ca.crt"))).publicKey)).toBe(
      true,
    );
    await init();
    expect(files()).toEqual(first);
  });

  test("assure passes on MinIO, and names the step that fails", async (context) => {
    const minio = await realBucket("minio", context);
    const store = new URL(minio.url.replace("/store?", "?"));
    const collector = await startCollector();
    context.onTestFinished(() => collector.stop());
    // Responds as Jaeger does, from the spans that the server really sent.
    const jaeger = createServer(({ url = "" }, response) => {
      const spans = collector.spans.filter(({ traceId }) => url === `/api/v3/traces/${traceId}`);
      response.writeHead(spans.length > 0 ? 200 : 404).end(JSON.stringify(spans));
    });
    const listen = await freePort();
    const metrics = await freePort();
    const traces = await freePort();
    jaeger.listen(traces, "127.0.0.1");
    context.onTestFinished(() => void jaeger.close());
    const env = {
      ...services.lockd?.environment,
      ...own,
      ...minio.env,
      LOCKD_STORE: store.href,
      LOCKD_LISTEN: `127.0.0.1:${listen}`,
      LOCKD_SELF: `https://127.0.0.1:${listen}`,
      LOCKD_METRICS_LISTEN: `127.0.0.1:${metrics}`,
      LOCKD_OTLP_ENDPOINT: collector.url,
      LOCKD_QRF_DISABLED: "true",
    };
    const server = sandbox.start(services.lockd?.command ?? [], { env });
    context.onTestFinished(() => void server.child.kill("SIGKILL"));
    await server.waitForStderr(env.LOCKD_LISTEN);
    const login = `${minio.env.LOCKD_S3_ACCESS_KEY_ID}:${minio.env.LOCKD_S3_SECRET_ACCESS_KEY}`;
    const assure = (client: string) =>
      sandbox.runProgram([
        process.execPath,
        path.join(devenv, "assure.ts"),
        `--bucket=http://${login}@${store.host}${store.pathname}`,
        `--server=${env.LOCKD_SELF}`,
        `--bundle=${path.join(out, client)}`,
        `--metrics=http://${env.LOCKD_METRICS_LISTEN}`,
        `--jaeger=http://127.0.0.1:${traces}`,
        "--prometheus=",
        "--grafana=",
        "--islands=",
        "--wait=120",
      ]);
    const [writer, stranger] = await Promise.all([assure("client-1.pem"), assure("client-4.pem")]);
    expect(writer, writer.stderr + server.stderr()).toMatchObject({ code: 0 });
    expect(writer.stdout).toMatch(/ok +Jaeger[\s\S]*devenv assurance succeeded\n$/);
    expect(stranger.code).toBe(1);
    expect(stranger.stderr).toMatch(/failed: "acquire, update and release[\s\S]*forbidden/);
  });
});
