/** Checks who may use a store directory: too few, or too many. */
import type { Stats } from "node:fs";
import path from "node:path";
import {
  type Finding,
  failFinding,
  okFinding,
  warnFinding,
} from "../../../../cli/output/finding.ts";
import { shellWord } from "../../../../platform/text.ts";
import { modeText, statOf } from "./config-findings.ts";

const what = "permissions";

/** Undefined if this user may change every part of the store. */
export async function deniedFinding(directory: string): Promise<Finding | undefined> {
  const { deniedPart, writableAdvice } = await import(
    "../../../../storage/disk/store-directory.ts"
  );
  const denied = deniedPart(directory);
  const top = statOf(directory);
  if (denied === undefined || top === undefined) return undefined;
  const { file, found, isReadOnly } = denied;
  if (isReadOnly) {
    const fix = writableAdvice(directory);
    return failFinding(what, `${file} is on a read-only file system`, fix);
  }
  const uid = process.geteuid?.();
  const word = shellWord(directory);
  if (found.uid === uid) {
    return failFinding(
      what,
      `you may not change ${file} (${modeText(found)})`,
      `chmod -R u+rwX ${word}`,
    );
  }
  const text = `${file} belongs to user id ${found.uid} (${modeText(found)}), and you are ${uid}`;
  if (top.uid === uid && (top.mode & 0o2000) === 0) {
    return failFinding(what, text, `sudo chown -R ${uid} ${word}`);
  }
  if ((top.mode & 0o1000) !== 0) {
    const own = shellWord(path.join(directory, "lockd"));
    return failFinding(
      what,
      text,
      `use a directory of a group: sudo install -d -m 2770 -g GROUP ${own}`,
    );
  }
  const isOutside = (found.mode & 0o060) === 0o060;
  const join = `sudo usermod -aG ${found.gid} "$USER", and log in again`;
  return failFinding(what, text, isOutside ? join : sharingCommands(directory, top));
}

/** The commands that share an existing store with a group. */
function sharingCommands(directory: string, { mode, gid }: Stats): string {
  const group = (mode & 0o2000) === 0 ? "GROUP" : gid;
  const word = shellWord(directory);
  return `to share it: sudo chgrp -R ${group} ${word} && sudo chmod -R g+rwXs ${word}`;
}

export async function permissionFindings(directory: string, found: Stats): Promise<Finding[]> {
  const { accessInSync, isSetUpForGroup } = await import(
    "../../../../platform/files/inherited-access.ts"
  );
  const isForGroup = isSetUpForGroup(found);
  const findings: Finding[] = [];
  const [othersMask, who] = isForGroup ? [0o007, "o"] : [0o077, "go"];
  if ((found.mode & othersMask & 0o022) !== 0) {
    const text = `others may change ${directory} (${modeText(found)})`;
    findings.push(failFinding(what, text, `chmod ${who}-w ${shellWord(directory)}`));
  }
  if (isForGroup && accessInSync(directory)?.isForGroup !== true) {
    const text = `${directory} is for group ${found.gid}, but the store in it is private`;
    findings.push(warnFinding(what, text, sharingCommands(directory, found)));
  }
  for (const [name, gives] of [
    ["lockd.db", "everything stored"],
    ["lockd.sock", "the server, without any authentication"],
  ] as const) {
    const file = path.join(directory, name);
    const own = statOf(file);
    // File modes do not matter in a directory that others cannot enter.
    if (own === undefined || (own.mode & othersMask) === 0 || (found.mode & othersMask) === 0)
      continue;
    const text = `${file} gives others ${gives} (${modeText(own)})`;
    findings.push(failFinding(what, text, `chmod ${isForGroup ? 660 : 600} ${shellWord(file)}`));
  }
  const shared = isForGroup ? `, shared by group ${found.gid}` : "";
  return findings.length > 0
    ? findings
    : [okFinding(what, `${directory}, ${modeText(found)}${shared}`)];
}
