import type { Clock } from "../../src/ports/clock.ts";
import type { Random } from "../../src/ports/random.ts";
import type { Rng } from "./rng.ts";

const digits = "0123456789abcdefghijklmnopqrstuv";

/** Seeded randomness of one life of a node; ids carry a prefix that no other life has. */
export function simRandom(rng: Rng, prefix: number): Random {
  let count = 0;
  const head = prefix.toString(32).padStart(5, "0");
  return {
    fraction: () => rng.fraction(),
    xid: () => {
      count += 1;
      let salt = "";
      for (let i = 0; i < 6; i += 1) salt += digits.charAt(rng.below(32));
      return `${head}${count.toString(32).padStart(8, "0")}${salt}g`;
    },
    secretXid() {
      return this.xid();
    },
    uuid: () => {
      count += 1;
      const node = prefix.toString(16).padStart(4, "0").slice(-4);
      return `00000000-0000-7000-8000-${node}${count.toString(16).padStart(8, "0")}`;
    },
  };
}

/** Puts the time into secret ids, so that an engine can tell which are older than its process. */
export function withDates(random: Random, clock: Clock): Random {
  const secretXid = (): string => {
    const time = (Math.floor(clock.wallMs() / 1000) * 8).toString(32).padStart(7, "0");
    const xid = random.xid();
    // The life's prefix and the low digits of its count keep the id unique.
    return `${time}${xid.slice(1, 5)}${xid.slice(9, 13)}${xid.slice(15)}`;
  };
  return { ...random, secretXid };
}
