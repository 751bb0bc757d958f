/** What each part runs. The programs are in `guest/`, and each call of `run` is one boot. */
import type { SystemsPart } from "../rotation/steps.ts";
import type { Guest } from "./host/guest.ts";
import { makeStandIns } from "./host/stand-ins.ts";

const powerCuts = 3;

export const parts: Record<SystemsPart, (guest: Guest) => Promise<void>> = {
  nfs: (guest) => guest.run("nfs.ts"),
  "nfs-requests": (guest) => guest.run("nfs-requests.ts"),
  "nfs-suites": (guest) => guest.run("nfs-suites.ts"),
  "nfs-failover": (guest) => guest.run("nfs-failover.ts"),
  "nfs-outage": (guest) => guest.run("nfs-outage.ts"),
  async power(guest) {
    await guest.runUntilCut("power.ts create write");
    for (let cut = 1; cut < powerCuts; cut += 1) await guest.runUntilCut("power.ts find write");
    await guest.run("power.ts find");
  },
  async "power-control"(guest) {
    await guest.runUntilCut("power.ts create write-unsynced");
    await guest.run("power.ts find-losses");
  },
  async compose(guest) {
    await makeStandIns(guest);
    await guest.run("compose.ts");
  },
  systemd: (guest) => guest.run("systemd.ts"),
};
