/**
 * Finds the key that a call other than acquire means.
 *
 * An acquire of `orders/7` in the namespace `orders` takes the key `7`. Yet the key `orders/7` can
 * exist beside it, through an acquire of `/orders/7`, `Orders/7` or `orders/orders/7`. So such a
 * text is tried as it is spelled, and then without the prefix.
 */
import type { LeaseAddress } from "../../api/keys.ts";
import {
  acquiredKeyText,
  hasCapitals,
  hasNamespacePrefix,
  type Key,
  type Namespace,
  normalizeKey,
  normalizeNamespace,
} from "../../api/names.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { type KeyNames, present } from "./checked-requests.ts";
import type { KeyCases } from "./key-case.ts";
import { absentRecord, exists, type KeyRecord, recordName } from "./key-record.ts";

type Address = Pick<LeaseAddress, "namespace" | "key" | "leaseId">;

/** Whether a record has what the call is about. */
export type RecordTest = (record: KeyRecord) => boolean;

interface Dependencies {
  readonly cases: KeyCases;
  readonly defaultNamespace: string;
  readonly read: (name: string) => Promise<KeyRecord | undefined>;
}

export class KeyLookup {
  readonly #deps: Dependencies;
  readonly #folding: KeyNames;

  constructor(deps: Dependencies) {
    this.#deps = deps;
    this.#folding = { defaultNamespace: deps.defaultNamespace, isExact: false };
  }

  /** Undefined if the key has to be looked up, with `read`. It saves the usual key a wait. */
  plain(address: Address): KeyNames | undefined {
    const isPlain =
      !hasCapitals(address.key) && !hasNamespacePrefix(address, this.#deps.defaultNamespace);
    return isPlain ? this.#folding : undefined;
  }

  /**
   * By default a call with a lease means the key of that lease, and any other call the key that has
   * data. Invalid names are left to the checks of the request, which have their own order.
   */
  async read(address: Address, isMeant = defaultTest(address)): Promise<KeyNames> {
    const { cases, defaultNamespace } = this.#deps;
    const { key: text = "" } = address;
    const namespace = orUndefined(() => normalizeNamespace(address.namespace, defaultNamespace));
    if (namespace === undefined) return this.#folding;
    const isExact = hasCapitals(text) && (await cases.isExact(namespace));
    const spelled = orUndefined(() => normalizeKey(text, isExact));
    const acquired = orUndefined(() => normalizeKey(acquiredKeyText(text, namespace), isExact));
    const hasChoice = spelled !== undefined && acquired !== undefined && spelled !== acquired;
    const key = hasChoice ? await this.#choose(namespace, [spelled, acquired], isMeant) : acquired;
    return { defaultNamespace, isExact, key };
  }

  async #choose(
    namespace: Namespace,
    keys: readonly [Key, Key],
    isMeant: RecordTest,
  ): Promise<Key> {
    let firstExisting: Key | undefined;
    for (const key of keys) {
      const record = (await this.#deps.read(recordName(namespace, key))) ?? absentRecord;
      if (isMeant(record)) return key;
      if (exists(record)) firstExisting ??= key;
    }
    return firstExisting ?? keys[0];
  }
}

export function hasData({ state, attachments }: KeyRecord): boolean {
  return state !== undefined || attachments.length > 0;
}

function defaultTest(address: Address): RecordTest {
  const id = present(address.leaseId);
  if (id === "") return hasData;
  // A lease that has ended counts too: a repeated commit and a late release ask what became of it.
  return ({ lease, lastCommit, lostLeases }) =>
    lease?.id === id || lastCommit?.leaseId === id || lostLeases?.includes(id) === true;
}
