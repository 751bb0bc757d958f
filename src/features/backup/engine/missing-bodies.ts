/** Finds the bodies that a backup lacks. Releases up to 0.4.0 left one out without listing it. */
import { unlessDamaged } from "../../../engine/store-failure.ts";
import { type FrameReader, readParts } from "./backup-format.ts";
import { kindOf } from "./stored-kinds.ts";

/** Like `readParts`, but the end also lists as damaged each body that only its record names. */
export async function* readCheckedParts(frames: FrameReader): ReturnType<typeof readParts> {
  const missing = new Set<string>();
  for await (const part of readParts(frames)) {
    if (part.kind === "end") {
      const damaged = [...new Set([...part.end.damaged, ...missing])];
      yield { kind: "end", end: { ...part.end, damaged } };
      return;
    }
    if (part.kind === "body") missing.delete(part.name);
    else {
      const bodies = unlessDamaged(() => kindOf(part.name)?.bodies(part) ?? []);
      if ("value" in bodies) for (const name of bodies.value) missing.add(name);
    }
    yield part;
  }
}
