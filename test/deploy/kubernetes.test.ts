/** The manifests of deploy/kubernetes and their page work as processes, on MinIO. */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, readdirSync, readFileSync, utimesSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { parseAllDocuments } from "yaml";
import { freePort } from "../../examples/support/free-port.ts";
import { issueCa, issueLeaf, keyBlock } from "../../src/security/issue.ts";
import { formatPem } from "../../src/security/pem.ts";
import { shellBlocks } from "../docs/documented-commands.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { needsProgram } from "../support/needs.ts";
import { type SharedStore, sharedStores, storeBelow } from "../support/shared-stores.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { until } from "../support/until.ts";
import { type Pod, type PodSpec, Pods, type Resource } from "./pods.ts";
import { recipe, recipePath, succeeds } from "./recipes.ts";
import { imageFiles } from "./shipped.ts";

const [, credentials = "", bundles = "", , storageKey = ""] = shellBlocks(
  recipe("kubernetes/README.md"),
);

interface Workload {
  readonly template: { metadata: { labels: object }; spec: PodSpec };
}

interface Certificate {
  readonly secretName: string;
  readonly commonName: string;
  readonly isCA?: boolean;
  readonly dnsNames?: string[];
  readonly uris: string[];
  readonly usages: string[];
}

let sandbox: Sandbox;
let pods: Pods;
let store: SharedStore;
const proxies = new Map<string, TcpProxy>();

beforeEach(async (context) => {
  const image = await imageFiles();
  sandbox = new Sandbox(path.join(image, "bin/lockd.js"));
  pods = new Pods(sandbox, image);
  for (const name of ["kubectl", "tini"]) needsProgram(name, context);
  if (spawnSync("unshare", ["--mount", "chroot", "/", "true"]).status !== 0) {
    context.skip("needs root and mount namespaces");
  }
  store = await sharedStores["MinIO as aws://"](context);
  // Some builds of kubectl ask their cluster for its version, whatever the command.
  const nowhere = await TcpProxy.before();
  proxies.set("cluster", nowhere);
  const config = {
    clusters: [{ name: "none", cluster: { server: nowhere.url } }],
    contexts: [{ name: "none", context: { cluster: "none" } }],
    "current-context": "none",
  };
  const KUBECONFIG = path.join(sandbox.directory, "kubeconfig");
  writeFileSync(KUBECONFIG, JSON.stringify(config));
  Object.assign(sandbox.env, store.env, { KUBECONFIG, HOME: sandbox.directory });
});

afterEach(async () => {
  await pods.stop();
  for (const proxy of proxies.values()) await proxy.close();
  proxies.clear();
  sandbox.remove();
});

const all = <Spec>(kind: string) =>
  pods.resources.filter((one) => one.kind === kind) as Resource<Spec>[];

/** Edits a copy of the folder as the page says, and renders it. */
async function apply(certificates: string, storeUrl: string): Promise<void> {
  const folder = path.join(sandbox.directory, "manifests");
  cpSync(recipePath("kubernetes"), folder, { recursive: true });
  const edited = recipe("kubernetes/kustomization.yaml")
    .replace("bundles.yaml", certificates)
    .replace("aws://my-bucket/lockd", `${storeUrl}\n      - AWS_EC2_METADATA_DISABLED=true`)
    .replace("eu-north-1", "us-east-1");
  writeFileSync(path.join(folder, "kustomization.yaml"), edited);
  const rendered = await succeeds(sandbox.runProgram(["kubectl", "kustomize", folder]));
  pods.resources = parseAllDocuments(rendered).map((one) => one.toJS() as Resource);
}

/** Runs lines of the page, and takes the Secrets that they would create. */
async function runPage(block: string): Promise<void> {
  const script = block
    .replace(/^kubectl (?!create secret ).*/gm, "")
    .replace(
      /^kubectl .*/gm,
      "$& --dry-run=client -o yaml >>secrets.yaml; echo --- >>secrets.yaml",
    );
  await succeeds(sandbox.runScript(`: >secrets.yaml\n${script}`));
  const text = readFileSync(path.join(sandbox.directory, "secrets.yaml"), "utf8");
  for (const document of parseAllDocuments(text).slice(0, -1)) {
    const { metadata, data = {} } = document.toJS() as Resource;
    const files = Object.entries(data).map(([name, value]) => [name, atob(value)]);
    pods.setSecret(metadata.name, Object.fromEntries(files));
  }
}

/** Stands in for cert-manager. The result writes a new Secret for each Certificate. */
async function certManager(): Promise<() => Promise<void>> {
  const validity = { nowMs: Date.now(), validForMs: 90 * 24 * 3_600_000 };
  const ca = await issueCa({ ...validity, commonName: "lockd-ca", keyType: "p256" });
  const usageOf = { "server auth": "serverAuth", "client auth": "clientAuth" } as const;
  return async () => {
    for (const { spec } of all<Certificate>("Certificate").filter((one) => !one.spec.isCA)) {
      const usages = Object.entries(usageOf).filter(([name]) => spec.usages.includes(name));
      const names = { commonName: spec.commonName, uris: spec.uris, hosts: spec.dnsNames ?? [] };
      const options = { ...validity, ...names, usages: usages.map(([, usage]) => usage) };
      const { certificate, key } = await issueLeaf(ca, options);
      // cert-manager's default encoding of an ECDSA key.
      const bytes = key.export({ type: "sec1", format: "der" });
      pods.setSecret(spec.secretName, {
        "tls.crt": certificate.toString(),
        "tls.key": formatPem([{ ...keyBlock(key), label: "EC PRIVATE KEY", bytes }]),
        "ca.crt": ca.certificate.toString(),
      });
    }
  };
}

/** Starts a pod of the StatefulSet, and points the Services that select only it at its port. */
async function startServer(name: string): Promise<Pod> {
  const [{ spec }] = all<Workload>("StatefulSet") as [Resource<Workload>];
  const pod = await pods.start(name, spec.template.spec);
  type Service = { selector: Record<string, string>; ports: [{ targetPort: string }] };
  for (const { metadata, spec: service } of all<Service>("Service")) {
    const proxy = proxies.get(metadata.name);
    if (proxy && service.selector["statefulset.kubernetes.io/pod-name"] === name) {
      proxy.serverUrl = `tcp://127.0.0.1:${pod.ports[service.ports[0].targetPort]}`;
    }
  }
  return pod;
}

async function ready(starting: Promise<Pod>): Promise<Pod> {
  const pod = await starting;
  await pod.waitForStderr("node.state.changed");
  for (const probe of ["startupProbe", "livenessProbe", "readinessProbe"] as const) {
    await until(() => pod.passes(probe));
  }
  return pod;
}

async function startServers(): Promise<[Pod, Pod]> {
  for (const name of all("Service").map(({ metadata }) => metadata.name)) {
    const proxy = proxies.get(name) ?? (await TcpProxy.before());
    proxies.set(name, proxy);
    pods.services.set(name, new URL(proxy.url).host);
  }
  return Promise.all([ready(startServer("lockd-0")), ready(startServer("lockd-1"))]);
}

/** Starts the pod of a CronJob; `before` is put in front of its shell script. */
function startJob(name: string, before = ""): Promise<Pod> {
  const jobs = all<{ jobTemplate: { spec: Workload } }>("CronJob");
  const job = jobs.find(({ metadata }) => metadata.name === name)?.spec.jobTemplate.spec;
  if (job === undefined) throw new Error(`no CronJob ${name}`);
  const spec = structuredClone(job.template.spec);
  const [{ args }] = spec.containers;
  args.push(before + args.pop());
  return pods.start(name, spec);
}

const runJob = async (name: string, before = "") => (await startJob(name, before)).ended;
const owns = (pod: Pod): boolean =>
  pod
    .stderr()
    .match(/.*node\.state\.changed.*/g)
    ?.at(-1)
    ?.includes('"active":true') === true;

/** As when a node fails: lockd, the child of tini, gets no chance to hand the store over. */
async function crash({ child: { pid }, ended }: Pod): Promise<void> {
  process.kill(Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8")), "SIGKILL");
  await ended;
}

/** Probes as the kubelet does: by HTTP, and by a connection that it closes or resets at once. */
async function expectQuietProbes(pod: Pod): Promise<void> {
  const logged = pod.stderr().length;
  for (let round = 0; round < 20; round += 1) {
    expect([await pod.passes("livenessProbe"), await pod.passes("readinessProbe")]).not.toContain(
      false,
    );
    for (const port of Object.values(pod.ports)) {
      const socket = connect(port, "127.0.0.1");
      await once(socket, "connect");
      await once(round % 2 === 0 ? socket.destroy() : socket.resetAndDestroy(), "close");
    }
  }
  const metrics = await (await fetch(`http://127.0.0.1:${pod.ports.metrics}/metrics`)).text();
  expect(metrics).not.toMatch(/^lockd_connguard_\S+ [1-9]/m);
  // The servers log a few lines of their own meanwhile, but not one for each probe.
  expect(pod.stderr().slice(logged).split("\n").length).toBeLessThan(10);
  expect(pod.stderr()).not.toMatch(/connguard\.(blocked|rejected)|mtls\.refused/);
}

test.for(["bundles.yaml", "cert-manager.yaml"])(
  "with %s, a job keeps its lock through a renewal, an update and a crash; a backup restores",
  async (certificates) => {
    await apply(certificates, store.url);
    await runPage(credentials);
    const again = bundles.replace("lockd auth new ca\n", "").replace(/auth new \w+/g, "$& --force");
    const renew = certificates === "bundles.yaml" ? () => runPage(again) : await certManager();
    if (certificates === "bundles.yaml") await runPage(bundles);
    else await runPage(storageKey).then(renew);
    let servers = await startServers();
    expect(servers.filter(owns)).toHaveLength(1);
    // Unlike real pods, these listen on loopback.
    const warning = /^(?!.*ha\.loopback).*"(lvl|level)":"(warn|error)"/m;
    for (const pod of servers) expect(pod.stderr()).not.toMatch(warning);
    await expectQuietProbes(servers[0]);
    const limits = await servers[0].exec(["sh", "-c", "id -u; touch /x /tls/x /opt/lockd/x"]);
    expect([limits.stdout, limits.stderr.match(/Read-only/g)?.length]).toEqual(["1000\n", 3]);

    const backups = pods.claim("lockd-backups");
    expect((await runJob("lockd-backup")).code).toBe(3);
    const wait = "echo holding >&2; until [ -e /tmp/go ]; do sleep 0.2; done; ";
    const job = await startJob("report", wait);
    await job.waitForStderr("holding");
    const overlapping = await runJob("report", "echo ran; ");
    expect(overlapping).toMatchObject({ code: 0, stdout: "" });
    expect(overlapping.stderr).toContain("busy");

    await renew();
    for (const pod of servers) await pod.waitForStderr("mtls.reloaded");
    for (const at of [1, 0] as const) {
      servers[at].child.kill("SIGTERM");
      expect((await servers[at].ended).code).toBe(0);
      // On a fast machine, the new pod could claim the store before the standby's next poll.
      await until(() => owns(servers[at === 0 ? 1 : 0]));
      servers[at] = await ready(startServer(`lockd-${at}`));
    }
    // The first name that clients try is now the standby's, which forwards.
    expect(servers.map(owns)).toEqual([false, true]);
    expect((await runJob("report")).stderr).toContain("busy");
    await crash(servers[1]);
    await until(() => owns(servers[0]));
    await succeeds(job.exec(["touch", "/tmp/go"]));
    expect(await job.ended).toMatchObject({ code: 0 });
    servers[1] = await ready(startServer("lockd-1"));
    await succeeds(job.exec(["lockd", "doctor"]));

    writeFileSync(path.join(backups, "lockd-2020-01-01.backup"), "");
    utimesSync(path.join(backups, "lockd-2020-01-01.backup"), 0, 0);
    expect(await succeeds(runJob("lockd-backup"))).toContain("1 key");
    expect(readdirSync(backups)).toEqual([expect.not.stringContaining("2020")]);
    await pods.stop();
    await apply(certificates, storeBelow(store, "restored").url);
    await succeeds(runJob("lockd-restore"));
    servers = await startServers();
    expect(await succeeds(runJob("report", "lockd get; "))).toMatch(/"runs": ?1\b/);
  },
);

test("a pod that cannot read the bucket never becomes ready", async () => {
  await apply("bundles.yaml", store.url);
  await runPage(credentials.replace('"$AWS_SECRET_ACCESS_KEY"', "wrong") + bundles);
  pods.services.set("lockd-0", `127.0.0.1:${await freePort()}`);
  const pod = await startServer("lockd-0");
  const { code, stderr } = await pod.ended;
  expect(code).not.toBe(0);
  expect(stderr).toContain("SignatureDoesNotMatch");
  expect(stderr).not.toContain("metrics.listening");
});
