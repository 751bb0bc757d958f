/** The dashboard's view of one lockd: `lockdSource` adapts a `Lockd`, and tests fake it. */
import type {
  ChangeEvent,
  Overview,
  OverviewCounts,
  OverviewLease,
  OverviewOrder,
} from "../../api/observation.ts";

export interface LookRequest {
  /** Empty: all. */
  readonly namespaces: readonly string[];
  /** Cursor from the previous page of leases. */
  readonly after: string | undefined;
  readonly limit: number;
  readonly order: OverviewOrder;
  /** Part of `namespace/key` or of the owner; empty: no filter. */
  readonly filter: string;
}

/** An error as shown to the user. */
export interface Failure {
  readonly code: string;
  readonly detail: string;
}

/** A snapshot of a lockd, from one poll. Servers without the overview route give less. */
export type Look = Omit<Overview, "uptimeMs" | "counts"> & {
  readonly uptimeMs: number | undefined;
  readonly counts: OverviewCounts | undefined;
};

/** A change event; a newer server may send kinds that this version does not know. */
export type Happening = Omit<ChangeEvent, "kind"> & { readonly kind: string };

export type Subject =
  | { readonly kind: "key"; readonly namespace: string; readonly key: string }
  | { readonly kind: "queue"; readonly namespace: string; readonly queue: string }
  | { readonly kind: "transaction"; readonly txnId: string };

/** The content of a detail view: labelled facts, then verbatim text under a heading. */
export interface Detail {
  readonly facts: readonly (readonly [label: string, value: string])[];
  readonly heading: string;
  readonly lines: readonly string[];
}

/** What the dashboard may change, each behind `--write` and a confirmation. */
export type Action =
  | { readonly kind: "release"; readonly lease: OverviewLease }
  | { readonly kind: "redrive" | "purge"; readonly namespace: string; readonly queue: string };

export interface DashboardSource {
  look(request: LookRequest, signal: AbortSignal): Promise<Look>;
  /** Streams events from now on, or after the id `after`; undefined if the server has no stream. */
  follow(
    after: string | undefined,
    signal: AbortSignal,
  ): Promise<AsyncIterable<Happening> | undefined>;
  detail(subject: Subject, signal: AbortSignal): Promise<Detail>;
  /** Resolves with a sentence for the footer. */
  act(action: Action, signal: AbortSignal): Promise<string>;
}
