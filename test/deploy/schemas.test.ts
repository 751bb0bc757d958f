/** The YAML files of deploy/ match their schemas, which the validators bring with them. */
import { spawnSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";
import { servicesHome } from "../support/services.ts";
import { recipe } from "./recipes.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

const builtIn = (name: string) => ["check-jsonschema", "--builtin-schema", `vendor.${name}`];
const kubernetes = ["kubernetes-validate", "--strict"];

test.for([
  { file: "ci/github-actions.yml", validator: builtIn("github-workflows"), field: "runs-on" },
  { file: "ci/gitlab-ci.yml", validator: builtIn("gitlab-ci"), field: "after_script" },
  { file: "kubernetes/servers.yaml", validator: kubernetes, field: "readinessProbe" },
  { file: "kubernetes/backup.yaml", validator: kubernetes, field: "workingDir" },
  { file: "kubernetes/locked-job.yaml", validator: kubernetes, field: "backoffLimit" },
  { file: "kubernetes/bundles.yaml", validator: kubernetes, field: "name" },
])("$file is valid, but not with $field misspelt", ({ file, validator, field }, context) => {
  const [name = "", ...words] = validator;
  const program = path.join(servicesHome, "schemas/bin", name);
  if (!existsSync(program)) context.skip(`needs ${name} (scripts/service.sh install schemas)`);
  const validate = (text: string) => {
    const copy = path.join(sandbox.directory, "copy.yaml");
    writeFileSync(copy, text);
    return spawnSync(program, [...words, copy], { encoding: "utf8" });
  };
  const { status, stdout, stderr } = validate(recipe(file));
  context.expect(status, stdout + stderr).toBe(0);
  context.expect(validate(recipe(file).replace(`${field}:`, `${field}x:`)).status).toBe(1);
});
