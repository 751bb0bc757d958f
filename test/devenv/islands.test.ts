/** The compose file's two islands join each other when run as plain processes. */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { freePort } from "../../examples/support/free-port.ts";
import { succeeds } from "../deploy/recipes.ts";
import { shellBlocks } from "../docs/documented-commands.ts";
import { Sandbox } from "../e2e/sandbox.ts";

const devenv = path.join(import.meta.dirname, "../../devenv");
const textOf = (file: string): string => readFileSync(path.join(devenv, file), "utf8");

test("a transaction commits on both, and the page's commands work", async (context) => {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const at = (name: string): string => path.join(sandbox.directory, name);
  const a = `127.0.0.1:${await freePort()}`;
  const b = `127.0.0.1:${await freePort()}`;
  const local = (text: string): string =>
    text.replace(/(lockd|127\.0\.0\.1):9341/g, a).replace(/lockd-b:9341|127\.0\.0\.1:9342/g, b);
  const { services } = parse(local(textOf("docker-compose.yaml")), { merge: true });
  /** The service's variables, with its volumes as directories of the sandbox. */
  const envOf = (name: string): Record<string, string> => {
    const mounts: string[][] = services[name].volumes.map((one: string) => one.split(":"));
    const entries = Object.entries<string>(services[name].environment).map(([key, value]) => {
      const [source, target = ""] = mounts.find(([, to = ""]) => value.startsWith(to)) ?? [];
      return [key, source ? value.replace(target, at(source === "." ? "devenv" : source)) : value];
    });
    return { ...Object.fromEntries(entries), ...sandbox.pathEnv(), DEVENV_USER: "" };
  };
  mkdirSync(at("devenv"));
  writeFileSync(at("devenv/islands.yaml"), local(textOf("islands.yaml")));
  for (const name of ["lockd-init", "lockd-b-init", "lockd-b-init"]) {
    await succeeds(sandbox.runProgram(["sh", path.join(devenv, "init.sh")], { env: envOf(name) }));
  }
  for (const [name, LOCKD_LISTEN] of Object.entries({ lockd: a, "lockd-b": b })) {
    const own = { LOCKD_STORE: `disk://${at(`store-${name}`)}`, LOCKD_LISTEN };
    const env = {
      ...envOf(name),
      ...own,
      LOCKD_METRICS_LISTEN: `127.0.0.1:${await freePort()}`,
      LOCKD_OTLP_ENDPOINT: "",
    };
    const server = sandbox.start(services[name].command, { env });
    context.onTestFinished(async () => {
      server.child.kill("SIGKILL");
      await server.ended;
    });
    await server.waitForStderr("listening");
  }
  const skipped = ["bucket", "server", "metrics", "jaeger", "prometheus", "grafana"];
  const flags = [...skipped.map((name) => `--${name}=`), `--islands=${at("devenv/islands.yaml")}`];
  const assure = [process.execPath, path.join(devenv, "assure.ts"), ...flags, "--wait=120"];
  expect(await succeeds(sandbox.runProgram(assure))).toMatch(/^ok +a transaction commits/m);

  symlinkSync(path.join(devenv, "../bin"), at("bin"));
  const page = shellBlocks(textOf("README.md")).find((block) => block.includes("--also")) ?? "";
  expect(await succeeds(sandbox.runScript(page))).toMatch(
    /on both islands[\s\S]*^b +no vote +yes/m,
  );
});
