/** The archives in `fixtures/`: one for each release and part. */
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { type Release, releases } from "../support/releases.ts";
import { isSince } from "./samples/samples.ts";

const firstRelease = { stores: "0.1.0", islands: "0.2.0", postgres: "0.3.0" } as const;

export type Part = keyof typeof firstRelease;

export function partsOf(release: Release): Part[] {
  return (Object.keys(firstRelease) as Part[]).filter((part) =>
    isSince(release, firstRelease[part]),
  );
}

export function releasesWith(part: Part): Release[] {
  return releases.filter((release) => partsOf(release).includes(part));
}

export function archiveOf(release: Release, part: Part): string {
  return path.join(import.meta.dirname, "fixtures", `${release}-${part}.tar.zst`);
}

export function unpack(archive: string, folder: string): void {
  execFileSync("tar", ["-xf", "-", "-C", folder], {
    input: zstdDecompressSync(readFileSync(archive)),
  });
}

/** Needs GNU tar. @throws if the content has one of the `unwanted` texts */
export function pack(archive: string, folder: string, unwanted: readonly string[]): void {
  const anonymous = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name"];
  const tar = execFileSync("tar", ["-cf", "-", ...anonymous, "-C", folder, "."], {
    maxBuffer: Infinity,
  });
  const found = unwanted.filter((text) => tar.includes(text));
  if (found.length > 0) throw new Error(`the fixture in ${folder} contains ${found.join(", ")}`);
  const params = { [constants.ZSTD_c_compressionLevel]: 19, [constants.ZSTD_c_windowLog]: 26 };
  writeFileSync(archive, zstdCompressSync(tar, { params }));
}
