/**
 * The server or store that a message came from, or that a transaction was begun at. Each has
 * variables of its own, which count only for that message or transaction: a script that moves
 * messages from one server to another must not find its `enqueue` redirected.
 */

import { withoutToken } from "../../platform/text.ts";
import { exportLine, unsetLine } from "../output/eval-output.ts";
import { namesPlace } from "./hand-off.ts";
import type { ConnectInput, Mode } from "./mode.ts";

type Subject = "QUEUE" | "BEGUN";

/** Holds the id of the message or transaction that the other variables are about. */
export const placeOfVariable = (subject: Subject): string => `LOCKD_${subject}_PLACE_OF`;

function variablesOf(subject: Subject) {
  return {
    server: `LOCKD_${subject}_SERVER`,
    store: `LOCKD_${subject}_STORE`,
    bundle: `LOCKD_${subject}_BUNDLE`,
    "disable-mtls": `LOCKD_${subject}_DISABLE_MTLS`,
  };
}

export const queuePlaceNames: readonly string[] = [
  placeOfVariable("QUEUE"),
  ...Object.values(variablesOf("QUEUE")),
];

/** Exports a place that the command line names, in place of an earlier one. */
export function keptPlaceLines(subject: Subject, id: string, input: ConnectInput, mode: Mode) {
  if (!namesPlace(input)) return "";
  const variables = variablesOf(subject);
  const given = mode.variables ?? {};
  const place = {
    [placeOfVariable(subject)]: id,
    [variables.server]: mode.kind === "server" ? mode.endpoints : undefined,
    [variables.store]: mode.kind === "inline" ? withoutToken(mode.storeUrl) : undefined,
    [variables.bundle]: given.LOCKD_CLIENT_BUNDLE ?? given.LOCKD_BUNDLE,
    [variables["disable-mtls"]]: given.LOCKD_CLIENT_DISABLE_MTLS,
  };
  const lines = Object.entries(place).flatMap(([name, value]) => {
    if (value !== undefined) return `${exportLine(name, value)}\n`;
    return name in input.env ? `${unsetLine(name)}\n` : [];
  });
  return lines.join("");
}

/** For a command about a message: as if the flags of its `dequeue` were repeated. */
export function atQueuePlace(input: ConnectInput, messageId: string | undefined): ConnectInput {
  return atPlace("QUEUE", messageId, input);
}

/** For a command in a transaction: as if the flags of its `txn begin` were repeated. */
export function atTxnPlace(input: ConnectInput, txnId: string | undefined): ConnectInput {
  return atPlace("BEGUN", txnId, input);
}

function atPlace(subject: Subject, id: string | undefined, input: ConnectInput): ConnectInput {
  const { env, typed } = input;
  if (id === undefined || id !== env[placeOfVariable(subject)]) return input;
  const places = ["server", "store", "island", "context", "inline", "config"];
  if (places.some((one) => typed.has(one))) return input;
  const variables = Object.entries(variablesOf(subject));
  const given = variables.flatMap(([flag, name]): [string, unknown][] => {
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
