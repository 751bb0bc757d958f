import { LockdConfigError } from "../../api/errors.ts";
import { stateKeyOf } from "../../api/names.ts";
import type { DeliveredState, Delivery } from "../../api/queues.ts";
import { HeldLease, type LeaseHost } from "../leases/held-lease.ts";
import type { UpdateResult } from "../leases/lease-types.ts";
import { StateCalls } from "../leases/state-calls.ts";
import type { QueueStateHandle } from "./queue-types.ts";

/** The state of one delivery. Its lease is extended and released with the message's. */
export class QueueState extends StateCalls implements QueueStateHandle {
  constructor(host: LeaseHost, delivery: Delivery, state: DeliveredState, endpoint: string) {
    const info = {
      namespace: delivery.namespace,
      key: stateKeyOf(delivery),
      leaseId: state.leaseId,
      txnId: state.txnId,
      fencingToken: state.fencingToken,
      expiresAtUnix: state.leaseExpiresAtUnix,
      endpoint,
      joined: true,
      correlationId: delivery.correlationId || undefined,
    };
    super(new HeldLease(host, info));
  }

  get key(): string {
    return this.lease.info.key;
  }

  get leaseId(): string {
    return this.lease.info.leaseId;
  }

  get fencingToken(): number {
    return this.lease.fencingToken;
  }

  get stateEtag(): string {
    return this.lease.etag;
  }

  override updateAndRelease(): Promise<UpdateResult> {
    const message = "the state of a message is published by settling the message";
    return Promise.reject(new LockdConfigError("invalid_option", message));
  }

  override saveAndRelease(): Promise<UpdateResult> {
    return this.updateAndRelease();
  }
}
