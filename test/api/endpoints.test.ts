import { expect, test } from "vitest";
import { endpointList, normalEndpoint } from "../../src/api/endpoints.ts";

test.each([
  [" https://a:9341 ", "https://a:9341"],
  ["https://a:9341/", "https://a:9341"],
  ["HTTPS://A.Example:443", "https://a.example:443"],
  ["http://[::1]:1//x/./y//../z/", "http://[::1]:1/x/z"],
  ["http://a/../..", "http://a"],
  ["http://a/x@y", "http://a/x@y"],
])("%j is spelled %j", (text, normal) => {
  expect([normalEndpoint(text), normalEndpoint(normal)]).toEqual([normal, normal]);
});

test("anything but a plain http(s) URL with a host is no endpoint", () => {
  const wrong = ["", "a:9341", "ftp://a", "http://", "http:///a", "http:a", "http://a:99999"];
  const extras = [
    "http://u@a",
    "http://@a",
    "http://a?",
    "http://a/#",
    "http://a b",
    "http://a\\b",
  ];
  const all = [...wrong, ...extras, `http://a/${"x".repeat(3_000)}`];
  expect(all.filter((text) => normalEndpoint(text) !== undefined)).toEqual([]);
});

test("a list has the valid ones, each once, sorted", () => {
  expect(endpointList(["http://b/", "c", "http://a", "http://b"])).toEqual([
    "http://a",
    "http://b",
  ]);
});
