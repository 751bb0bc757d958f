/** What the archive of a release's stores holds, and the notes of every archive. */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { Release } from "../support/releases.ts";
import { isSince } from "./samples/samples.ts";

/** Each is a folder with `store`, `notes.json`, and for a directory `backup`. */
const stores = [
  { name: "directory", since: "0.1.0", isLog: false, isEncrypted: false },
  { name: "encrypted-directory", since: "0.2.0", isLog: false, isEncrypted: true },
  { name: "log", since: "0.2.0", isLog: true, isEncrypted: false },
  { name: "encrypted-log", since: "0.2.0", isLog: true, isEncrypted: true },
] as const;

export const storesOf = (release: Release) => stores.filter(({ since }) => isSince(release, since));

/** A bundle that was made for one fixture, and protects nothing else. */
export const bundleName = "throwaway-keys.pem";

export interface Notes {
  /** The time of the last write. */
  readonly madeAtMs: number;
  /** What the `store` of each sample has returned, by the sample's name. */
  readonly samples: Record<string, unknown>;
}

export function readNotes<Content = Notes>(folder: string): Content {
  return JSON.parse(readFileSync(path.join(folder, "notes.json"), "utf8"));
}

export function writeNotes(folder: string, notes: object): void {
  writeFileSync(path.join(folder, "notes.json"), JSON.stringify(notes, undefined, 2));
}
