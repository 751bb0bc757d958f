/**
 * The stores that the manual names, each served by a test host. A function returns the line that
 * gives another host its access, for that host's `profile`.
 */
import type { TestContext } from "vitest";
import { shellWord } from "../../src/platform/text.ts";
import type { Host } from "./hosts.ts";
import { needsProgram } from "./needs.ts";
import { notInstalled, serviceScript, servicesHome } from "./services.ts";
import { until } from "./until.ts";

async function startService(context: TestContext, host: Host, nameAndPort: string): Promise<void> {
  host.profile.push(`export TEST_SERVICES=${shellWord(servicesHome)} TEST_LISTEN=0.0.0.0`);
  const service = host.start(`${shellWord(serviceScript)} run ${nameAndPort}`);
  await until(() => service.stdout() !== "" || service.child.exitCode !== null);
  if (service.child.exitCode === null) return;
  const { code, stderr } = await service.ended;
  if (code === notInstalled) context.skip(stderr.trim());
  throw new Error(`${nameAndPort} ended with ${code}:\n${stderr}`);
}

/** MinIO as `aws://my-bucket`, in the region `eu-north-1`. */
export async function serveBucket(context: TestContext, host: Host): Promise<string> {
  needsProgram("curl", context);
  host.profile.push("export MINIO_SITE_REGION=eu-north-1");
  await startService(context, host, "minio 9000");
  const endpoint = `http://${host.address}:9000`;
  await host.output(`curl -fsS --retry 5 -X PUT ${endpoint}/my-bucket \\
    --aws-sigv4 aws:amz:eu-north-1:s3 --user lockd-test:lockd-test-secret \\
    -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD'`);
  const credentials = "AWS_ACCESS_KEY_ID=lockd-test AWS_SECRET_ACCESS_KEY=lockd-test-secret";
  return `export AWS_ENDPOINT_URL_S3=${endpoint} ${credentials}`;
}

/** Azurite as `azure://account`, with the key `secret`. */
export async function serveAzure(context: TestContext, host: Host): Promise<string> {
  host.profile.push("export AZURITE_ACCOUNT=account:secret");
  await startService(context, host, "azurite 10000");
  return `export LOCKD_AZURE_ENDPOINT=http://${host.address}:10000/account`;
}

/** PostgreSQL with the database `shop`, whose owner `app` has the password `secret`. */
export async function servePostgres(context: TestContext, host: Host): Promise<string> {
  await startService(context, host, "postgres 5432");
  await host.output(`PATH=$TEST_SERVICES/postgres/bin:$PATH
    psql postgres://postgres:lockd-test-secret@127.0.0.1 \\
      -c "ALTER ROLE app PASSWORD 'secret'" -c 'ALTER DATABASE app RENAME TO shop'`);
  return "export PGPASSWORD=secret";
}
