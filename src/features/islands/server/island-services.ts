/**
 * All that islands add to a node. With `--self` that is its membership in a cluster; with TLS it is
 * enrolment, the exchange of revocations, and warnings of expiring clients. Each loads on demand.
 */
import path from "node:path";
import type { Engine } from "../../../engine/engine.ts";
import { within } from "../../../ports/clock.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import type { NodeContext } from "../../../server/node/context.ts";
import type { StoreLocation } from "../../../storage/store-location.ts";
import type { RevocationDependencies } from "./cluster-revocations.ts";
import type { ServedIsland } from "./served-island.ts";

/** How long a handover waits while the other islands are notified that this server leaves. */
const leaveBeforeHandOverMs = 250;

type Dependencies = NodeContext & Pick<RevocationDependencies, "ownership" | "ended">;

export type IslandServices = Awaited<ReturnType<typeof openIslandServices>>;

/** Call before the server listens. @throws UsageError, invalid_bundle */
export async function openIslandServices(deps: Dependencies) {
  const { options, clock, telemetry, ended } = deps;
  const island =
    options.island && (await (await import("./served-island.ts")).openIsland(deps, options.island));
  const { revocations, enrolment, expiring } = (await openCertificateServices(deps, island)) ?? {};
  const { noCluster } = await import("../engine/consensus/no-island.ts");
  return {
    cluster: island?.node ?? noCluster,
    /** Undefined without TLS, as are `enrol` and `expiring`. */
    revocations,
    enrol: enrolment?.enrol,
    expiring,
    /** The additions to the options of the TLS listeners. */
    tls: {
      invitations: enrolment?.invitations,
      onAccepted: expiring?.onConnection.bind(expiring),
    },
    /** The `island` option of a new engine; the store must be open. */
    engineOptions: async (location: StoreLocation) => island?.options(location),
    /** Makes a new engine take part in the cluster. */
    async startEngine(engine: Engine): Promise<void> {
      if (island === undefined) return await warnIfIsland(engine, telemetry);
      const { islandCode } = await import("../engine/commit/island-code.ts");
      await engine.startIsland(islandCode);
      island.started();
    },
    /** Call once the server listens. @throws tc_unavailable if no peer accepts this server */
    join: async () => island?.start(),
    /** Starts the periodic work, which runs until `ended`. */
    maintain(): void {
      void enrolment?.maintain(ended);
      void revocations?.run();
    },
    leave: async () => island?.leave(),
    /** Leaves under a time limit: that needs the store, which a successor waits for. */
    leaveBriefly: async () => island && within(clock, leaveBeforeHandOverMs, island.leave()),
    /** Call after the last engine has closed. */
    close: async () => island?.close(),
  };
}

/** Also learns what was revoked while this server was down. Undefined without TLS. */
async function openCertificateServices(deps: Dependencies, served: ServedIsland | undefined) {
  const { options, certificates, clock, telemetry } = deps;
  if (certificates === undefined || options.tls === undefined) return undefined;
  const [{ ClusterRevocations }, { servedEnrolment }, { ExpiringClients }] = await Promise.all([
    import("./cluster-revocations.ts"),
    import("./enrolment.ts"),
    import("./expiring-clients.ts"),
  ]);
  const expiring = new ExpiringClients(telemetry);
  const revocations = new ClusterRevocations({ ...deps, certificates, expiring, island: served });
  await revocations.catchUp();
  const { islandName: name, self = "" } = options.island ?? {};
  const island = served?.file && name !== undefined ? { name, self, list: served.file } : undefined;
  const directory = path.dirname(options.tls.bundlePath);
  const issuer = { directory, certificates, island, revocations, clock, telemetry };
  return { revocations, enrolment: servedEnrolment(issuer), expiring };
}

/** Warns if a server without `--self` serves an island. A damaged record is reported elsewhere. */
async function warnIfIsland(engine: Engine, telemetry: Telemetry): Promise<void> {
  const { config } = (await engine.islands.status({}).catch(() => undefined)) ?? {};
  if (config === undefined || config.islands.length < 2) return;
  const advice =
    "this store is one of several islands; transactions over islands fail here until it is " +
    "served with --self and --join again";
  telemetry.warn("tc.cluster", "tc.self.missing", { cluster_id: config.clusterId, advice });
}
