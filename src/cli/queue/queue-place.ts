/**
 * The server or store that a message came from. It has variables of its own: a script that moves
 * messages from one server to another must not find its `enqueue` redirected.
 */
import type { ConnectInput, Mode } from "../connection/connect.ts";
import { namesPlace } from "../connection/hand-off.ts";
import { exportLine, unsetLine } from "../output/eval-output.ts";
import { withoutToken } from "../output/plain-text.ts";

const variables = {
  server: "LOCKD_QUEUE_SERVER",
  store: "LOCKD_QUEUE_STORE",
  bundle: "LOCKD_QUEUE_BUNDLE",
  "disable-mtls": "LOCKD_QUEUE_DISABLE_MTLS",
} as const;

export const queuePlaceNames: readonly string[] = Object.values(variables);

/** Exports a place that the command line names; takes back that of an earlier message. */
export function queuePlaceLines(input: ConnectInput, mode: Mode): string {
  const given = mode.variables ?? {};
  const place = {
    [variables.server]: mode.kind === "server" ? mode.endpoints : undefined,
    [variables.store]: mode.kind === "inline" ? withoutToken(mode.storeUrl) : undefined,
    [variables.bundle]: given.LOCKD_CLIENT_BUNDLE ?? given.LOCKD_BUNDLE,
    [variables["disable-mtls"]]: given.LOCKD_CLIENT_DISABLE_MTLS,
  };
  const lines = Object.entries(place).flatMap(([name, value]) => {
    if (value !== undefined && namesPlace(input)) return `${exportLine(name, value)}\n`;
    return name in input.env ? `${unsetLine(name)}\n` : [];
  });
  return lines.join("");
}

/** For a command about the shell's message or its queue: as if `dequeue`'s flags were repeated. */
export function atQueuePlace(input: ConnectInput, queue: string | undefined): ConnectInput {
  const { env, typed } = input;
  const isElsewhere = ["server", "store", "island", "context", "inline"].some((one) =>
    typed.has(one),
  );
  if (isElsewhere || queue !== env.LOCKD_QUEUE_NAME) return input;
  const given = Object.entries(variables).flatMap(([flag, name]): [string, unknown][] => {
    const value = env[name];
    if (!value || typed.has(flag)) return [];
    if (flag === "store") return Object.entries({ store: value, inline: true });
    return [[flag, flag === "disable-mtls" || value]];
  });
  return {
    ...input,
    flags: { ...input.flags, ...Object.fromEntries(given) },
    typed: new Set([...typed, ...given.map(([flag]) => flag)]),
  };
}
