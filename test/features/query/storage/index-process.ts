/**
 * A process that commits and publishes documents until it is killed. Arguments: directory, access
 * mode, name, path of a bundle. Reports its progress after each publication.
 */

import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import type { AccessMode } from "../../../../src/storage/open.ts";
import { IndexedStore, marker } from "./indexed-store.ts";

const [directory = "", accessMode = "multi-process", name = "p", bundle] = process.argv.slice(2);
const indexed = await IndexedStore.onDisk(accessMode as AccessMode, { directory, bundle });
const keys = 40;
for (let round = 1; round <= 1_000_000; round += 1) {
  const writes = Array.from({ length: 7 }, (_, at) => {
    const key = `${name}-${(round * 5 + at) % keys}`;
    const text = `text of round ${round} at ${at}`;
    const document = { round, at, owner: name, text, [marker]: marker };
    return indexed.put(`default:${key}`, JSON.stringify(document), { apart: at === 3 });
  });
  await Promise.all(writes);
  if (round % 2 === 0) await indexed.index.flush("default");
  await indexed.candidates(
    "default",
    checkSelector({ icontains: { field: `/${marker}`, value: marker } }),
  );
  // Lets the index of an encrypted store write its snapshot.
  if (bundle !== undefined) await indexed.clock.advance(60_000);
  process.send?.(round);
}
await indexed.index.close();
await indexed.store.close();
