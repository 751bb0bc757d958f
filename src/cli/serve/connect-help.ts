/** What a bootstrapped server prints once it listens: how to connect the next machine. */
import { existsSync } from "node:fs";
import { hostname, networkInterfaces } from "node:os";
import { orUndefined } from "../../api/or-undefined.ts";
import { shellWord } from "../../platform/text.ts";
import { admissionOf, bundleProblems } from "../../security/inspect-bundle.ts";
import type { BootstrapFiles } from "../../server/node/bootstrap.ts";
import { placesIn } from "../auth/bundle-places.ts";
import { asLines } from "../output/plain-text.ts";
import type { ConfigConflict } from "./config-conflicts.ts";
import type { SettingValues } from "./settings.ts";

export interface ConnectHelp {
  /** As the server reports it, such as `https://[::]:9341`. */
  readonly endpoint: string;
  readonly machine: { readonly name: string; readonly address: string | undefined };
  readonly files: Pick<BootstrapFiles, "ca" | "server" | "client" | "config">;
  readonly store: string;
  /** What to do first, if the server would not accept the client bundle. */
  readonly obstacle: readonly string[] | undefined;
  readonly conflicts: readonly ConfigConflict[];
}

export function connectHelpText(help: ConnectHelp): string {
  const { files, store, conflicts } = help;
  const keyFile = existsSync(files.ca) ? files.ca : files.server;
  const dataAdvice = /^\s*mem(ory)?:/i.test(store)
    ? [
        "Nothing is kept: the store is mem://, and is gone when this server stops.",
        `To keep it, set store in ${files.config} to a directory, such as disk:///var/lib/lockd.`,
      ]
    : [`Back up ${keyFile}: without its key an encrypted store cannot be read.`];
  const warnings = conflicts.flatMap(({ problem, fix }) => [
    `Warning: ${problem}`,
    `  fix: ${fix}`,
    "",
  ]);
  return asLines(["", ...connectLines(help), "", ...dataAdvice, "", ...warnings]);
}

function connectLines({ endpoint, machine, files, obstacle }: ConnectHelp): string[] {
  const [, scheme, bound = "", port] = /^(https?):\/\/(.*):(\d+)$/.exec(endpoint) ?? [];
  const isEverywhere = ["", "[::]", "0.0.0.0"].includes(bound);
  const url =
    scheme === undefined ? endpoint : `${scheme}://${isEverywhere ? machine.name : bound}:${port}`;
  const command = `lockd status hello --server ${shellWord(url)}`;
  if (scheme !== "https") return ["This server asks for no certificate. Try it:", `  ${command}`];
  const first = obstacle === undefined ? [] : [...obstacle, ""];
  if (/^(127\.|\[::1\]$|localhost$)/.test(bound)) {
    return [
      ...first,
      `Only this machine can connect; for others, start with --listen :${port}. Try it:`,
      `  ${command} --bundle ${shellWord(files.client)}`,
    ];
  }
  const { address } = machine;
  return [
    ...first,
    `To connect another machine, copy ${files.client} to it, and run there:`,
    `  ${command} --bundle client.pem`,
    ...(isEverywhere && address !== undefined
      ? [`If the name ${machine.name} is unknown there, use ${address}.`]
      : []),
  ];
}

/** The text for this machine, with the client bundle checked against the running server's. */
export function connectHelpFor(
  files: BootstrapFiles,
  settings: SettingValues,
  endpoint: string,
  conflicts: readonly ConfigConflict[] = [],
): string {
  const places = placesIn(settings, process.env);
  const admission = orUndefined(() => admissionOf(places.bundle(), places));
  const problems = bundleProblems(files.client, "client", { nowMs: Date.now(), admission });
  const failed = problems.find(({ level }) => level === "fail");
  const external = Object.values(orUndefined(networkInterfaces) ?? {})
    .flat()
    .find((one) => one?.family === "IPv4" && !one.internal);
  return connectHelpText({
    endpoint,
    machine: { name: hostname(), address: external?.address },
    files,
    store: settings.store.text,
    conflicts,
    obstacle: failed && [failed.text, `  fix: ${failed.fix}`],
  });
}
