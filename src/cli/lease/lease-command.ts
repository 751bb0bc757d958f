/** The base of the commands that use a lease: it finds the lease, and connects to its store. */
import { failure, LeaseLostError, LockdError } from "../../api/errors.ts";
import type { LeaseAddress } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import { normalizeNamespace } from "../../api/names.ts";
import { UsageError } from "../../api/usage-error.ts";
import { plainText } from "../../platform/text.ts";
import { firstGiven } from "../../platform/values.ts";
import { BaseCommand } from "../base-command.ts";
import { clientConfig, locationText, selectMode } from "../connection/mode.ts";
import { note } from "../output/output.ts";
import { heldText } from "../shell/shell-notes.ts";
import * as rules from "../shell/shell-rules.ts";
import type { ShellLease } from "../shell/shell-state.ts";
import type { StagedChange } from "../shell/txn-history.ts";
import { changeName, nameOf } from "../txn/txn-output.ts";
import {
  type LeaseFlags,
  type LeaseInputOptions,
  leaseInput,
  type ReadAddress,
  type ReadFlags,
  readerOf,
  typedKey,
} from "./lease-input.ts";
import { leaseOf, leaseOfIsland } from "./listed-leases.ts";

export interface Holder {
  readonly lockd: Lockd;
  /** The store or servers of `lockd`. */
  readonly location: string;
  readonly lease: LeaseAddress;
  /** Set if the shell remembers the lease. */
  readonly known: ShellLease | undefined;
}

interface Writer extends Holder {
  /** Runs the call that changes the key. */
  stage<Result>(
    send: () => Promise<Result>,
    hasStaged?: (result: Result) => boolean,
  ): Promise<Result>;
}

type Options = Omit<LeaseInputOptions, "env">;

export abstract class LeaseCommand extends BaseCommand {
  /** @throws UsageError without a lease */
  protected async connectAsHolder(
    flags: LeaseFlags,
    argument: string | undefined,
    options: Options,
  ): Promise<Holder> {
    const { shell, input } = this;
    const addressOf = (known: ShellLease | undefined): LeaseAddress =>
      leaseInput(this.#flagsOf(known, flags), argument, { ...options, env: input.env });
    const first = this.#meant(flags, argument);
    const hasNone = (first ?? flags.lease ?? rules.lastLeaseId(shell)) === undefined;
    const others = hasNone && options.isRelease && heldText(shell, rules.unreleasedLeases(shell));
    if (others)
      throw new UsageError(`this shell has no such lease, but has not released ${others}`);
    // A missing lease is reported before any failure to connect.
    addressOf(first);
    const isChosen = rules.isTargetChosen(shell, input);
    const isElsewhere = !isChosen && this.#isEarlier(first);
    const target = first && isElsewhere ? rules.withTarget(shell, input, first.target) : input;
    const { lockd, mode } = await this.connect(target);
    const location = locationText(mode);
    const lease = addressOf(isChosen ? this.#meant(flags, argument, location) : first);
    return { lockd, location, lease, known: rules.knownLease(shell, lease) };
  }

  /** `stage` refuses a key that the commit of the begun transaction would leave out. */
  protected async connectAsWriter(
    flags: LeaseFlags,
    argument?: string,
    action?: StagedChange["action"],
  ): Promise<Writer> {
    const { shell, words } = this;
    const holder = await this.connectAsHolder(flags, argument, { txn: "required", words });
    const { lease, known } = holder;
    const begun = rules.openBegunTxn(shell);
    const isOutside = begun !== undefined && lease.txnId !== begun && !flags["txn-id"];
    if (known !== undefined && isOutside) {
      // Under this id the store refuses the change, or reports that the lease has ended.
      const explain = (error: unknown) => Promise.reject(outsideError(error, known, begun));
      return {
        ...holder,
        lease: { ...lease, txnId: begun },
        stage: (send) => send().catch(explain),
      };
    }
    const name = changeName(known ?? { ...lease, namespace: lease.namespace ?? "default" });
    const change = { name, action, leaseId: lease.leaseId, location: (known ?? holder).location };
    return {
      ...holder,
      stage: (send, hasStaged) => shell.staging(lease.txnId, change, send, hasStaged),
    };
  }

  /** Reads under the shell's lease of the key if it is held, and else as `readerOf` does. */
  protected async readKey<Result>(
    flags: ReadFlags,
    argument: string | undefined,
    options: Options,
    read: (lockd: Lockd, address: ReadAddress) => Promise<Result>,
  ): Promise<Result> {
    const known = flags.public === true ? undefined : this.#meant(flags, argument);
    const isEarlier = this.#isEarlier(known);
    if (known !== undefined && isEarlier && rules.mayBeHeld(this.shell, known)) {
      const {
        lockd,
        lease,
        known: held = known,
      } = await this.connectAsHolder(flags, argument, options);
      try {
        const result = await read(lockd, lease);
        await this.#noteOtherPlace(held, flags);
        return result;
      } catch (error) {
        if (!(error instanceof LeaseLostError)) {
          // Nothing may precede a failure in JSON.
          if (!this.input.typed.has("json")) await this.#noteOtherPlace(held, flags);
          throw error;
        }
      }
    }
    const completed = isEarlier ? flags : this.#flagsOf(known, flags);
    const reader = readerOf(completed, argument, { ...options, env: this.input.env });
    const { lockd } = await this.connect();
    return await reader(lockd, (address) => read(lockd, address));
  }

  /** Names the place of a read if the shell's variables point elsewhere, even with `--quiet`. */
  async #noteOtherPlace(lease: ShellLease, flags: LeaseFlags): Promise<void> {
    const { shell, input } = this;
    const last = shell.state.leases.find(({ leaseId }) => leaseId === shell.state.leaseId);
    const here = last?.location ?? locationText(selectMode(input, await clientConfig(input)));
    const isOtherStore = lease.location !== here && !rules.isTargetChosen(shell, input);
    if (isOtherStore || lease.namespace !== normalizeNamespace(flags.namespace, "default")) {
      note(
        plainText(`note: this is ${nameOf(lease)} on ${lease.location}, which this shell holds`),
      );
    }
  }

  #meant(flags: LeaseFlags, argument: string | undefined, location?: string) {
    const { env, typed } = this.input;
    const key = typedKey(flags, argument);
    const only = key === undefined ? leaseOfIsland(flags, env) : undefined;
    const namespace = firstGiven(flags.namespace);
    // Over islands, the list of the transaction's leases also knows the names of their islands.
    const isChosen = rules.isTargetChosen(this.shell, this.input);
    const listed = isChosen ? leaseOf({ namespace, key }, env, flags) : undefined;
    const known = this.shell.findLease({
      leaseId: firstGiven(flags.lease, only?.leaseId),
      key,
      namespace,
      isNamespaceTyped: namespace !== undefined && (typed.has("namespace") || typed.has("context")),
      location,
    });
    return listed?.server && known?.location !== location ? undefined : known;
  }

  #isEarlier(known: ShellLease | undefined): boolean {
    return known !== undefined && known.leaseId !== rules.lastLeaseId(this.shell);
  }

  /** The flags that the user would have had to add for this lease. */
  #flagsOf<Given extends LeaseFlags>(known: ShellLease | undefined, flags: Given): Given {
    if (known === undefined) return flags;
    const txnId = firstGiven(flags["txn-id"], rules.txnOfLease(this.shell, known));
    if (!this.#isEarlier(known)) return { ...flags, "txn-id": txnId };
    return {
      ...flags,
      namespace: this.input.typed.has("namespace") ? flags.namespace : known.namespace,
      lease: known.leaseId,
      "fencing-token": firstGiven(flags["fencing-token"], String(known.fencingToken)),
      "txn-id": txnId,
    };
  }
}

function outsideError(error: unknown, lease: ShellLease, begun: string): unknown {
  if (!(error instanceof LockdError) || error.code !== "txn_mismatch") return error;
  const reason = `${nameOf(lease)} was acquired before transaction ${begun} began`;
  const cure = "acquire it after `lockd txn begin`, or change it after the commit";
  return failure("txn_mismatch", `${reason}, and is no part of it; ${cure}`, { cause: error });
}
