/**
 * Runs the containers of rendered manifests as processes: in a read-only root, as the manifest's
 * user, with its variables and volumes. Ports and Services become ports on loopback.
 */
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { freePort } from "../../examples/support/free-port.ts";
import type { ProcessResult, RunningProcess, Sandbox } from "../e2e/sandbox.ts";
import { instructions } from "./shipped.ts";

type Texts = Record<string, string>;
type Reference = { readonly name: string; readonly optional?: boolean };
type ProbeName = "startupProbe" | "livenessProbe" | "readinessProbe";

interface Container extends Record<ProbeName, { httpGet: { port: string; path: string } }> {
  readonly command?: string[];
  readonly args: string[];
  readonly workingDir?: string;
  readonly envFrom: { configMapRef?: Reference; secretRef?: Reference }[];
  readonly env: { name: string; value?: string; valueFrom?: { fieldRef: { fieldPath: string } } }[];
  readonly ports?: { name: string; containerPort: number }[];
  readonly volumeMounts: { name: string; mountPath: string; readOnly?: boolean }[];
  readonly securityContext: { readOnlyRootFilesystem: boolean };
}

interface Volume {
  readonly name: string;
  readonly secret?: { secretName: string; defaultMode: number };
  readonly projected?: { sources: { secret: Reference }[]; defaultMode: number };
  readonly persistentVolumeClaim?: { claimName: string };
}

export interface PodSpec {
  readonly containers: [Container];
  readonly volumes: Volume[];
  readonly securityContext: { runAsUser: number; runAsGroup: number; fsGroup: number };
}

export interface Resource<Spec = unknown> {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly data?: Texts;
  readonly spec: Spec;
}

export interface Pod extends RunningProcess {
  /** The loopback port of each named port. */
  readonly ports: Readonly<Record<string, number>>;
  passes(probe: ProbeName): Promise<boolean>;
  exec(words: readonly string[]): Promise<ProcessResult>;
}

const instruction = (name: string): string => instructions(name).at(-1) ?? "";

/** The mounts exist only in the process's own namespace, and end with it. */
const imageMounts = `mount -t tmpfs -o mode=755 image "$root" && cd "$root"
bind() { mkdir -p "./$2" && mount --bind "$1" "./$2" && mount -o "remount,bind,$3" "./$2"; }
for name in usr bin lib lib64 etc; do [ ! -e /$name ] || bind /$name $name ro; done
mkdir dev proc && mount -t proc proc proc
for name in null urandom; do touch dev/$name && mount --bind /dev/$name dev/$name; done
bind "$app" opt/lockd/app ro && bind "${path.dirname(process.execPath)}" opt/node ro
mkdir opt/bin && ln -s /opt/lockd/app/bin/lockd.js opt/bin/lockd`;

export class Pods {
  resources: readonly Resource[] = [];
  /** The loopback address of each Service, by name. */
  readonly services = new Map<string, string>();
  readonly #sandbox: Sandbox;
  readonly #image: string;
  readonly #secrets = new Map<string, Texts>();
  readonly #updates: (() => void)[] = [];
  readonly #started: RunningProcess[] = [];

  /** @param image what the image has in /opt/lockd/app */
  constructor(sandbox: Sandbox, image: string) {
    this.#image = image;
    this.#sandbox = sandbox;
  }

  /** Creates or replaces a Secret, also in the pods that have mounted it. */
  setSecret(name: string, files: Texts): void {
    this.#secrets.set(name, files);
    for (const update of this.#updates) update();
  }

  claim(name: string): string {
    return path.join(this.#sandbox.directory, `claim-${name}`);
  }

  async start(name: string, spec: PodSpec): Promise<Pod> {
    const [container] = spec.containers;
    const { runAsUser, runAsGroup, fsGroup } = spec.securityContext;
    const ports: Record<string, number> = {};
    const listeners: Texts = {};
    for (const { name: portName, containerPort } of container.ports ?? []) {
      ports[portName] = await freePort();
      listeners[`:${containerPort}`] = `127.0.0.1:${ports[portName]}`;
    }
    const env = Object.entries(this.#environment(name, container)).map(
      ([key, value]) => `${key}=${listeners[value] ?? this.#resolve(value)}`,
    );
    const mounts = container.volumeMounts.map((mount) => {
      const volume = spec.volumes.find((one) => one.name === mount.name);
      if (volume === undefined) throw new Error(`no volume ${mount.name}`);
      const mode = mount.readOnly ? "ro" : "rw";
      return `bind "${this.#volume(volume, fsGroup)}" ${mount.mountPath} ${mode}`;
    });
    const script = [
      `root="${this.#directory("root")}" app="${this.#image}"`,
      imageMounts,
      ...mounts,
      container.securityContext.readOnlyRootFilesystem ? 'mount -o remount,ro "$root"' : "",
      `exec chroot --userspec=${runAsUser}:${runAsGroup} --groups=${fsGroup} "$root" "$@"`,
    ].join("\n");
    const enter = ["env", "-i", "-C", container.workingDir ?? instruction("WORKDIR"), ...env];
    const run = (words: readonly string[]): RunningProcess => {
      const isolated = ["unshare", "--mount", "sh", "-ec", script, "sh", ...enter];
      const running = this.#sandbox.startProgram([...isolated, ...words]);
      this.#started.push(running);
      return running;
    };
    const command = container.command ?? (JSON.parse(instruction("ENTRYPOINT")) as string[]);
    return {
      ...run([...command, ...container.args]),
      ports,
      exec: (words) => run(words.map((word) => this.#resolve(word))).ended,
      async passes(probe) {
        const { port, path: target } = container[probe].httpGet;
        const response = fetch(`http://127.0.0.1:${ports[port]}${target}`);
        return await response.then(({ ok }) => ok).catch(() => false);
      },
    };
  }

  async stop(): Promise<void> {
    for (const { child } of this.#started) child.kill("SIGTERM");
    await Promise.all(this.#started.map(({ ended }) => ended));
  }

  #environment(pod: string, { envFrom, env }: Container): Texts {
    const all: Texts = { PATH: "/opt/bin:/opt/node:/usr/bin:/bin", HOME: "/home/node" };
    for (const [, key = "", value = ""] of instruction("ENV").matchAll(/(\w+)=(\S+)/g)) {
      all[key] = value;
    }
    for (const { configMapRef, secretRef } of envFrom) {
      const map = this.resources.find(({ metadata }) => metadata.name === configMapRef?.name);
      const values = secretRef === undefined ? map?.data : this.#secret(secretRef);
      if (values === undefined) throw new Error(`no ConfigMap ${configMapRef?.name}`);
      Object.assign(all, values);
    }
    const fields: Texts = { "metadata.name": pod, "metadata.namespace": "lockd" };
    for (const { name, value, valueFrom } of env) {
      const expanded = value?.replace(/\$\((\w+)\)/g, (whole, key: string) => all[key] ?? whole);
      all[name] = expanded ?? fields[valueFrom?.fieldRef.fieldPath ?? ""] ?? "";
    }
    return all;
  }

  #resolve(text: string): string {
    return text.replace(/\b(lockd-\d)(?![\w-])(?:\.lockd\.svc)?(?::9341)?/g, (_, name: string) => {
      const address = this.services.get(name);
      if (address === undefined) throw new Error(`no Service ${name}`);
      return address;
    });
  }

  #secret({ name, optional }: Reference): Texts {
    const files = this.#secrets.get(name);
    if (files === undefined && !optional) throw new Error(`no Secret ${name}`);
    return files ?? {};
  }

  #directory(name: string): string {
    return mkdtempSync(path.join(this.#sandbox.directory, `${name}-`));
  }

  /** As with Kubernetes, root owns everything, and the pod has access through its `fsGroup`. */
  #volume({ name, secret, projected, persistentVolumeClaim: claim }: Volume, group: number) {
    const directory = claim === undefined ? this.#directory(name) : this.claim(claim.claimName);
    mkdirSync(directory, { recursive: true });
    chownSync(directory, 0, group);
    chmodSync(directory, claim === undefined ? 0o2777 : 0o2775);
    const mode = (secret ?? projected)?.defaultMode;
    if (mode === undefined) return directory;
    // A Secret is on a tmpfs, whose root is sticky.
    chmodSync(directory, 0o3777);
    const sources = projected?.sources ?? [{ secret: { name: secret?.secretName ?? "" } }];
    const files = () => sources.flatMap((source) => Object.entries(this.#secret(source.secret)));
    const update = (): void => {
      const version = mkdtempSync(`${directory}/..version-`);
      chmodSync(version, 0o2755);
      for (const [file, text] of files()) writeFileSync(path.join(version, file), text, { mode });
      symlinkSync(path.basename(version), `${directory}/..data_tmp`);
      renameSync(`${directory}/..data_tmp`, `${directory}/..data`);
    };
    update();
    for (const [file] of files()) symlinkSync(`..data/${file}`, path.join(directory, file));
    this.#updates.push(update);
    return directory;
  }
}
