/** What no schema checks in deploy/kubernetes: names that must agree, and restrictions. */
import { describe, expect, test } from "vitest";
import { parseAllDocuments } from "yaml";
import { serverSettings } from "../../src/cli/serve/settings.ts";
import type { PodSpec, Resource } from "./pods.ts";
import { recipe } from "./recipes.ts";

type Template = { metadata?: { labels?: object }; spec: PodSpec & { serviceAccountName?: string } };
type Workload = { template?: Template; jobTemplate?: { spec: Workload } };

const variables = [
  ...serverSettings.map(([name]) => `LOCKD_${name.toUpperCase().replaceAll("-", "_")}`),
  "LOCKD_CONFIG_DIR",
  "LOCKD_CACHE_DIR",
];

describe.each(["bundles.yaml", "cert-manager.yaml"])("with %s", (certificates) => {
  const resources = [certificates, "servers.yaml", "backup.yaml", "locked-job.yaml"]
    .flatMap((file) => parseAllDocuments(recipe(`kubernetes/${file}`)))
    .map((one) => one.toJS() as Resource<Workload | undefined>);
  const templates = resources.flatMap(
    ({ spec }) => (spec?.jobTemplate?.spec ?? spec)?.template ?? [],
  );
  const pods = templates.map(({ spec }) => spec);

  test("the pods that open the bucket can have a workload identity on Azure", () => {
    const opening = templates.filter(({ spec }) => JSON.stringify(spec).includes("lockd-bucket"));
    const identified = {
      metadata: { labels: { "azure.workload.identity/use": "true" } },
      spec: { serviceAccountName: "lockd" },
    };
    expect(opening).toMatchObject([identified, identified]);
  });

  test("every pod is restricted, and mounts the volumes that it has", () => {
    expect(pods).toHaveLength(4);
    for (const { securityContext, containers, volumes } of pods) {
      const [container] = containers;
      expect(securityContext).toMatchObject({ runAsNonRoot: true, fsGroup: 1000 });
      expect(container.securityContext).toEqual({
        readOnlyRootFilesystem: true,
        allowPrivilegeEscalation: false,
        capabilities: { drop: ["ALL"] },
      });
      const mounted = container.volumeMounts.map(({ name }) => name);
      expect(mounted).toEqual(volumes.map(({ name }) => name));
    }
  });

  test("the ConfigMaps exist, and the server knows each of its variables", () => {
    const maps = new Map(resources.map(({ metadata, data }) => [metadata.name, data]));
    // kustomization.yaml generates this one.
    maps.set("lockd-settings", {});
    const names = pods.flatMap(({ containers: [{ envFrom, env }] }) => [
      ...env.map(({ name }) => name),
      ...envFrom.flatMap(({ configMapRef: map }) => {
        if (map !== undefined) expect(maps.get(map.name), map.name).toBeDefined();
        return Object.keys(maps.get(map?.name ?? "") ?? {});
      }),
    ]);
    const ofServer = names.filter((name) => /^LOCKD_(?!CLIENT_)/.test(name));
    expect(ofServer.filter((name) => !variables.includes(name))).toEqual([]);
  });
});
