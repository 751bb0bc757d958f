import { expect, test } from "vitest";
import { claimsFrom, claimUris, permIn, readClaims } from "../../src/security/claims.ts";

const read = (...uris: string[]) => Object.fromEntries(readClaims(uris));

test.each([
  ["lockd://ns/orders?perm=r", { orders: "r" }],
  ["lockd://ns/orders", { orders: "rw" }],
  ["LOCKD://NS/Orders/?perm=%20W%20&other=1", { orders: "w" }],
  ["lockd://ns/%6Frders?perm=r", { orders: "r" }],
  ["lockd://ns/ALL?perm=r", { ALL: "r" }],
  ["lockd://ns/all?perm=r", { all: "r" }],
  ["lockd://other/orders?perm=x", {}],
  ["lockd://ns.example/orders", {}],
  ["spiffe://ns/orders?perm=rw", {}],
])("%s means %j", (uri, claims) => {
  expect(read(uri)).toEqual(claims);
});

test.each([
  "lockd://ns",
  "lockd://ns/?perm=r",
  "lockd://ns/a/b",
  "lockd://ns/a%2Fb",
  "lockd://ns/a%zz",
  "lockd://ns/a%20b",
  "lockd://ns/%E2%84%AA",
  `lockd://ns/${"a".repeat(129)}`,
  "lockd://ns/a?perm=",
  "lockd://ns/a?perm=x",
  "lockd://ns/a?perm=r&perm=r",
])("%s voids the certificate, whatever else it claims", (uri) => {
  expect(() => read("lockd://ns/default", uri)).toThrow(
    expect.objectContaining({ code: "invalid_namespace_claims", status: 403 }),
  );
});

test("of several claims on a namespace the strongest counts, not their sum", () => {
  expect(read("lockd://ns/a?perm=w", "lockd://ns/a?perm=r")).toEqual({ a: "w" });
  expect(read("lockd://ns/a?perm=r", "lockd://ns/a", "lockd://ns/a?perm=w")).toEqual({ a: "rw" });
});

test("a namespace's own claim counts even where the wildcard is stronger", () => {
  const claims = readClaims(["lockd://ns/ALL?perm=rw", "lockd://ns/orders?perm=r"]);
  expect([permIn(claims, "orders"), permIn(claims, "other")]).toEqual(["r", "rw"]);
});

test("claims are written with the wildcard first, then in order", () => {
  const claims = claimsFrom(Object.entries({ b: "w", "0": "rw", ALL: "r" } as const));
  const uris = ["lockd://ns/ALL?perm=r", "lockd://ns/0?perm=rw", "lockd://ns/b?perm=w"];
  expect(claimUris(claims)).toEqual(uris);
  expect(readClaims(uris)).toEqual(claims);
});
