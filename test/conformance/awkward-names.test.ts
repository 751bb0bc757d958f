/** Every awkward name, through every call that has a key, an owner, a group or an attachment. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { keyBytesMax } from "../../src/api/names.ts";
import { type AnyFields, rowsOf } from "../../src/api/operations/fields.ts";
import { ownerLengthMax } from "../../src/engine/limits.ts";
import { awkwardKeys, awkwardNames } from "../support/awkward-names.ts";
import { everyRoute } from "../support/routes.ts";
import { type Scenario, steps } from "./awkward-name-steps.ts";
import type { OpenedLockd } from "./lockd-suite.ts";
import { setUps } from "./set-ups.ts";

const nameField = /^(key|owner|group|name|prefix|attachment)s?$|(Key|Owner|Group|Name|Waiter)s?$/;

/** Calls in which such fields are something else. */
const otherMeanings: Readonly<Record<string, RegExp>> = {
  "the names of schedules, which are as strict as those of queues": /^\/v1\/x\/schedule\//,
  "the owner of a job that has run for minutes, which no step waits for": /^\/v1\/x\/queue\/list$/,
  "the setting `keys`": /^\/v1\/namespace$/,
  "the names of islands, servers and certificates": /^\/v1\/(tc|x\/islands|x\/revocations)\b/,
};

function hasNames(fields: AnyFields): boolean {
  return rowsOf(fields).some(({ name, field }) =>
    field.of === undefined
      ? field.kind.startsWith("string") && nameField.test(name)
      : hasNames(field.of),
  );
}

test("every call of the operation table that has such a name has a step", () => {
  const covered = new Set(steps.map(([operation]) => operation));
  const missing = everyRoute
    .map(({ operation }) => operation)
    .filter(({ request, response }) => hasNames(request) || hasNames(response))
    .filter(({ path }) => !Object.values(otherMeanings).some((paths) => paths.test(path)))
    .filter((operation) => !covered.has(operation));
  expect(missing.map(({ path, verb, name }) => `${verb ?? name} at ${path}`)).toEqual([]);
});

/** The rules for keys in docs/reference/leases.md, written apart from the code that they test. */
function storedKeyOf(key: string, namespace: string, isExact: boolean): string {
  const rest = key.replace(new RegExp(`^(${namespace})?/`), "").replace(/ *\/ */g, "/");
  return isExact ? rest : rest.replace(/[A-Z]/g, (capital) => capital.toLowerCase());
}

describe.each([
  "inline on a store others write too",
  "over HTTP by Node's own client on mem://",
  "over HTTP on disk:// with its index",
  "over WebSocket on disk://",
])("%s", (setUp) => {
  let opened: OpenedLockd;
  let namespaces = 0;
  beforeAll(async () => {
    opened = await (setUps[setUp] ?? expect.fail("no such set-up")).open();
  });
  afterAll(() => opened.close());

  describe.each(["folding", "exact"])("in a namespace that is %s", (keyCase) => {
    const names = Object.entries({ ...awkwardNames, ...awkwardKeys });
    test.concurrent.for(names)("a name with %s", async ([title, make], { expect }) => {
      const { lockd } = opened;
      namespaces += 1;
      const namespace = `n${namespaces}`;
      const isExact = keyCase === "exact";
      if (isExact) await lockd.queries.setNamespaceConfig({ namespace, keys: "exact" });
      const key = make(namespace, keyBytesMax);
      const other = (bytesMax: number): string => awkwardNames[title]?.(namespace, bytesMax) ?? "a";
      const scenario: Scenario = {
        lockd,
        expect,
        namespace,
        key,
        storedKey: storedKeyOf(key, namespace, isExact),
        owner: other(ownerLengthMax),
        group: other(128),
        attachment: other(1_024),
        lease: {},
      };
      for (const [{ verb, name }, run] of steps) {
        await run(scenario).catch((cause: unknown) => {
          throw new Error(`${verb ?? name}: ${String(cause)}`, { cause });
        });
      }
    });
  });
});
