import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { loadConfig } from "../../../../../src/cli/connection/config-file.ts";
import { configFindings } from "../../../../../src/features/diagnostics/cli/doctor/config-findings.ts";

test.for([
  { store: "", isRefused: false },
  { store: "mem://", isRefused: true },
])(
  "doctor refuses a claim of 1 s for the store $store: $isRefused",
  async ({ store, isRefused }) => {
    const directory = mkdtempSync(join(tmpdir(), "lockd-doctor-"));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const file = join(directory, "config.yaml");
    writeFileSync(
      file,
      `store: "${store}"\nha-lease-ttl: 1s\ndisable-mtls: true\ndisable-storage-encryption: true\n`,
    );
    const env = { LOCKD_CONFIG_DIR: directory };
    const findings = configFindings(await loadConfig(file, env), env);
    expect(JSON.stringify(findings).includes("between 5s and 30m")).toBe(isRefused);
  },
);
