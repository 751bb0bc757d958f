/**
 * Describes the parameters of the library's methods as data, to validate calls from untyped
 * programs. Each signature stands beside its methods; here is what they have in common.
 */
import type { Decimal } from "../../api/call.ts";
import type { WaitMs } from "./call-options.ts";
import type { BodyInput, CallOptions } from "./call-types.ts";
import type { ClientLogger } from "./client-options.ts";

/** The kinds that accept every value of `Type`. */
type KindOf<Type> = CommonKindOf<Type> | SpecialKindOf<Type>;

type CommonKindOf<Type> = [Type] extends [string]
  ? "text" | "key" | "queue" | "namespace"
  : [Type] extends [number]
    ? "number" | "ms"
    : [Type] extends [boolean]
      ? "flag"
      : [Type] extends [WaitMs]
        ? "wait"
        : KindOfObject<Type>;

type KindOfObject<Type> = [Type] extends [AbortSignal]
  ? "signal"
  : [Type] extends [Method]
    ? "function"
    : [Type] extends [readonly unknown[]]
      ? "list"
      : [Type] extends [BodyInput]
        ? "body"
        : [Type] extends [object]
          ? "object" | OptionKinds<Exclude<Type, AbortSignal>>
          : [Type] extends [BodyInput | object | null]
            ? "payload"
            : never;

/** The kinds that are made for one type. */
interface SpecialKinds {
  dedupeKey: string | false;
  decimal: Decimal;
  texts: string | readonly string[];
  attributes: Readonly<Record<string, unknown>>;
  logger: ClientLogger;
}

type SpecialKindOf<Type> = {
  [Name in keyof SpecialKinds]: [Type] extends [SpecialKinds[Name]] ? Name : never;
}[keyof SpecialKinds];

type Method = (...args: never[]) => unknown;

/** The kind of each option of `Type`. The compiler reports a missing option or a wrong kind. */
export type OptionKinds<Type> = {
  readonly [Name in keyof Type]-?: "any" | KindOf<NonNullable<Type[Name]>>;
};

type Parameter<Type> =
  | readonly [string, "any"]
  | readonly [undefined extends Type ? `${string}?` : string, KindOf<NonNullable<Type>>];

type ParametersOf<List> = { readonly [At in keyof List]-?: Parameter<List[At]> };

/** The kinds of the parameters of each method of `Api`, except the `Unchecked` methods. */
export type Signatures<Api, Unchecked = never> = {
  readonly [Name in Exclude<keyof Api & string, Unchecked> as Api[Name] extends Method
    ? Name
    : never]: Api[Name] extends (...args: infer List) => unknown ? ParametersOf<List> : never;
};

export const call = {
  signal: "signal",
  timeoutMs: "ms",
  correlationId: "text",
} as const satisfies OptionKinds<CallOptions>;

export const callParameter = ["options?", call] as const;
export const inNamespace = { namespace: "namespace", ...call } as const;
export const inTxn = { txnId: "text", txnLocal: "flag" } as const;
export const backoffOptions = {
  baseMs: "ms",
  maxMs: "ms",
  multiplier: "number",
  jitterMs: "ms",
} as const;

export const namespaceParameter = ["options?", inNamespace] as const;
