/** The table of joins on a shared store, whose clock jumps together with that of the machine. */
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import type { SkippingClock } from "../../support/fleet.ts";
import { blobsOf, type SharedStore, storeBelow } from "../../support/shared-stores.ts";
import { type Defer, describeJoins } from "../join-suite.ts";
import { patient } from "../lockd-suite.ts";
import { shiftedBlobs } from "./faulty-blobs.ts";
import { openInline, openServer } from "./open-store.ts";

/** The server's claim to the store outlasts the jumps. */
const settings = { "ha-lease-ttl": "30m" };

export function describeSharedJoins(root: SharedStore): void {
  async function newStore(machine: SkippingClock, defer: Defer) {
    const store = storeBelow(root);
    const real = await blobsOf(store);
    defer(() => real.close());
    // Both processes use these blobs, so neither may close them.
    const blobs = { ...shiftedBlobs(real, () => machine.aheadMs), close: async () => {} };
    return { store, ports: { blobs, machine } };
  }

  describeJoins("joins through a server", {
    isServed: true,
    async open(clock, defer) {
      const { store, ports } = await newStore(clock, defer);
      const server = await openServer(store, { ...ports, settings });
      defer(server.close);
      const second = new HttpLockd({ ...patient, endpoints: server.url, wire: "first" });
      defer(() => second.close());
      return [server.lockd, second];
    },
  });

  describeJoins("joins without a server", {
    isServed: false,
    async open(clock, defer) {
      const { store, ports } = await newStore(clock, defer);
      const first = openInline(store, ports);
      const second = openInline(store, ports);
      defer(first.close);
      defer(second.close);
      return [first.lockd, second.lockd];
    },
  });
}
