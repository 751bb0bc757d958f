/**
 * A seeded auditor: reads all accounts and their statements, and keeps the reads that must be a
 * consistent snapshot: those made under the leases of all accounts, or made twice without leases
 * with the same result. An account's state and statement must always match.
 */

import { LockdError } from "../../../src/api/errors.ts";
import type { AcquireResult, StateResult } from "../../../src/api/keys.ts";
import type { Lockd } from "../../../src/api/lockd.ts";
import { Caller } from "../caller.ts";
import { wholeBody } from "../response.ts";
import {
  type Account,
  accountOf,
  type BankDependencies,
  bytesOf,
  statementName,
} from "./accounts.ts";

/** How an account is read: under a lease, or publicly. */
type Address =
  | { readonly key: string; readonly public: true }
  | {
      readonly key: string;
      readonly leaseId: string;
      readonly fencingToken: number;
      readonly txnId: string;
    };

interface AccountRead {
  readonly account: Account;
  readonly version: number;
}

export class Auditor {
  readonly #deps: BankDependencies;
  readonly #caller: Caller;
  #audits = 0;

  constructor(deps: BankDependencies) {
    this.#deps = deps;
    this.#caller = new Caller(deps);
  }

  run(): Promise<void> {
    return this.#caller.rounds(() =>
      this.#deps.rng.chance(0.3) ? this.#leased() : this.#public(),
    );
  }

  async #leased(): Promise<void> {
    const { accounts, rng, name } = this.#deps;
    const txnId = this.#caller.nextTxnId();
    const held: Exclude<Address, { public: true }>[] = [];
    const ttlSeconds = rng.pick([6, 15]);
    for (const key of accounts) {
      const request = { key, owner: name, txnId, ttlSeconds, blockSeconds: 5 };
      const { leaseId, fencingToken } = await this.#caller.call<AcquireResult>(
        `acquire ${key}`,
        (lockd, signal) => lockd.acquire(request, { signal }),
      );
      held.push({ key, leaseId, fencingToken, txnId });
    }
    await this.#audit("leased", held);
    for (const lease of held) {
      await this.#caller.call(`release ${lease.key}`, (lockd) => lockd.release(lease));
    }
  }

  async #public(): Promise<void> {
    const addresses = this.#deps.accounts.map((key) => ({ key, public: true as const }));
    await this.#audit("public", addresses);
  }

  /** Reads twice; values that are equal in both rounds held all the time between them. */
  async #audit(kind: "leased" | "public", addresses: readonly Address[]): Promise<void> {
    const { scheduler, history, name } = this.#deps;
    const beganAt = scheduler.now;
    const first: AccountRead[] = [];
    for (const address of addresses) first.push(await this.#readAccount(address));
    const statements: (string | undefined)[] = [];
    for (const address of addresses) statements.push(await this.#statementOf(address));
    const accounts = new Map<string, Account>();
    for (const [at, address] of addresses.entries()) {
      const { account, version } = await this.#readAccount(address);
      if (version !== first[at]?.version) continue;
      accounts.set(address.key, account);
      const expected = account.marks.length === 0 ? "" : expectedStatement(account);
      const found = statements[at];
      if (found !== undefined && found !== expected) {
        const seen = `${name} saw "${found}" beside version ${version}, ${expected}`;
        history.mismatches.push(`${address.key} at ${beganAt}: ${seen}`);
      }
    }
    if (accounts.size < addresses.length) return;
    this.#audits += 1;
    const mark = `${name}.${this.#audits}`;
    history.audits.push({ mark, kind, accounts, beganAt, endedAt: scheduler.now });
  }

  async #readAccount(address: Address): Promise<AccountRead> {
    const read = (lockd: Lockd): Promise<StateResult> => lockd.get(address);
    const { exists, body, version } = await this.#caller.call(`look ${address.key}`, read);
    return { account: accountOf(exists ? body : undefined), version };
  }

  /** All statements with their names; undefined when one went away between list and read. */
  async #statementOf(address: Address): Promise<string | undefined> {
    return this.#caller.call(`statement ${address.key}`, async ({ attachments }) => {
      const { attachments: listed } = await attachments.list(address);
      const texts: string[] = [];
      for (const { name, id } of listed) {
        try {
          const { body } = await attachments.retrieve({ ...address, name, id });
          texts.push(`${name}: ${Buffer.from(await wholeBody(body)).toString()}`);
        } catch (error) {
          if (error instanceof LockdError && error.code === "attachment_not_found") {
            return undefined;
          }
          throw error;
        }
      }
      return texts.join("\n");
    });
  }
}

export function expectedStatement(account: Account): string {
  return `${statementName(account)}: ${bytesOf(account).toString()}`;
}
