/** Where configuration and the default store are, whatever `HOME` holds. */
import { userInfo } from "node:os";
import path from "node:path";
import { expect, test } from "vitest";
import {
  configDirectory,
  expandHome,
  expandStoreUrl,
} from "../../../src/cli/connection/config-file.ts";

const known = userInfo().homedir;

test.each([undefined, "", "somewhere", "./x"])(
  "a HOME of %j is ignored in favour of the passwd entry",
  (HOME) => {
    expect(configDirectory({ HOME })).toBe(path.join(known, ".lockd"));
  },
);

test("LOCKD_CONFIG_DIR overrides the home directory, and may start with ~", () => {
  expect(configDirectory({ HOME: "/home/ada" })).toBe("/home/ada/.lockd");
  expect(configDirectory({ HOME: "/home/ada", LOCKD_CONFIG_DIR: "~/conf" })).toBe("/home/ada/conf");
  expect(expandHome("~ada/x", { HOME: "/home/ada" })).toBe("~ada/x");
});

test.each([
  ["disk://~/store", "disk:///home/ada%20l/store"],
  [" disk://~", "disk:///home/ada%20l"],
  ["disk:///var/~/store", "disk:///var/~/store"],
  ["disk://~ada/store", "disk://~ada/store"],
  ["mem://", "mem://"],
])("the store %j is %j", (url, expanded) => {
  expect(expandStoreUrl(url, { HOME: "/home/ada l" })).toBe(expanded);
});
