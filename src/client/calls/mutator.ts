/** The port through which a session mutates its state, without knowing the language for that. */
import type {
  CasConditions,
  LeaseAddress,
  Lockd,
  StateResult,
  UpdateResult,
} from "../../api/lockd.ts";
import type { TransportCall } from "../../api/transport-call.ts";

/** One text with several expressions, or an array with one in each element. */
export type MutationText = string | readonly string[];

/** Both methods parse at once, so that a mistake is found before anything is sent. */
export interface Mutator {
  /**
   * For a mutation on the server: one expression in each element, as the protocol requires.
   * @throws LqlSyntaxError, LockdConfigError when there is no expression
   */
  expressions(text: MutationText): Parsed & { readonly expressions: readonly string[] };
  /**
   * For a mutation in this process, whose values may come from files.
   * @throws as `expressions`; LockdConfigError for a relative path without `baseDir`
   */
  local(text: MutationText, files: MutationFiles): Parsed & { readonly mutate: LocalMutation };
}

interface Parsed {
  /** Warnings by their kind, for a mutation that succeeds. */
  readonly mistakes: ReadonlyMap<string, string>;
}

/** Where the values of files come from. By default they are read from this machine. */
export interface MutationFiles {
  readonly baseDir: string | undefined;
  readonly openFile: ((file: string) => AsyncIterable<Uint8Array>) | undefined;
}

/** Reads the state under a lease, and stages the mutated one. It never retries. */
export type LocalMutation = (
  lockd: Lockd,
  target: MutationTarget,
  call: TransportCall,
) => Promise<UpdateResult>;

export interface MutationTarget {
  readonly lease: LeaseAddress;
  /** The conditions of the update, once the state was read. */
  readonly conditions: (fetched: StateResult) => CasConditions;
  readonly queryHidden?: boolean | undefined;
}
