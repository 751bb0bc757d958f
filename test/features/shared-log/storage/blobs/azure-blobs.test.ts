/** What is special about Azure. It all stands in one file, because Azurite is slow to start. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { inspect } from "node:util";
import { describe, expect, type TestContext, test } from "vitest";
import { freePort } from "../../../../../examples/support/free-port.ts";
import { azureAccess } from "../../../../../src/features/shared-log/storage/blobs/azure-access.ts";
import type { BlobSettings } from "../../../../../src/ports/blob-settings.ts";
import { type AzureUrl, parseStoreUrl } from "../../../../../src/storage/store-url.ts";
import { describeBlobs } from "../../../../conformance/blob-suite.ts";
import { describeGateway } from "../../../../conformance/gateway-suite.ts";
import { Sandbox } from "../../../../e2e/sandbox.ts";
import { azureContainer } from "../../../../support/azure-container.ts";
import { blobsAt } from "../../../../support/test-blobs.ts";

const body = Buffer.from("x");

describeBlobs("azure:// on Azurite, with the account's key", async (context) => {
  const { url, keyEnv } = await azureContainer(context, "a b/ä+&(c)");
  return blobsAt(url, { env: keyEnv });
});

describeBlobs("azure:// on Azurite, with a token", async (context) => {
  const { url, client, token } = await azureContainer(context);
  await client.create();
  return blobsAt(`${url}&sas=${token("rwdl")}`, { env: {} });
});

describeGateway("azure:// on Azurite", async (context) => {
  const { url, keyEnv } = await azureContainer(context);
  return { url, env: keyEnv };
});

describe("credentials", () => {
  const found = (url: string, settings: BlobSettings) =>
    azureAccess(parseStoreUrl(url) as AzureUrl, settings);

  test("each source wins over all that follow it", () => {
    const tokens = ["LOCKD_AZURE_SAS_TOKEN", "AZURE_STORAGE_SAS_TOKEN", "AZURE_SAS_TOKEN"];
    const keys = ["LOCKD_AZURE_KEY", "LOCKD_AZURE_ACCOUNT_KEY", "AZURE_STORAGE_ACCOUNT_KEY"];
    keys.push("AZURE_ACCOUNT_KEY", "AZURE_STORAGE_KEY");
    const order = ["--azure-sas-token", "the URL's option sas", ...tokens, "--azure-key", ...keys];
    for (const [at, origin] of order.entries()) {
      const value = (rank: number): string => (rank < 5 ? `sig=s${rank}` : `key${rank}`);
      const env = Object.fromEntries(
        order.map((name, rank) => [name, rank < at ? "" : value(rank)]),
      );
      const settings = {
        env,
        azureSasToken: env["--azure-sas-token"],
        azureKey: env["--azure-key"],
      };
      expect(found(`azure://acc/box?sas=${env["the URL's option sas"]}`, settings)).toMatchObject({
        access: { origin, source: at < 5 ? "sas_token" : "account_key" },
        secret: value(at),
      });
    }
  });

  test("the environment may name the account, which names the endpoint", () => {
    const env = { AZURE_ACCOUNT_NAME: "acc", AZURE_SAS_TOKEN: "?sv=1&sig=a+b" };
    expect(found("azure:///box/a", { env })).toMatchObject({
      access: { label: "azure://acc/box/a", endpoint: "https://acc.blob.core.windows.net" },
      secret: "sv=1&sig=a%2Bb",
    });
  });

  test.for([
    ["azure:///box", { AZURE_STORAGE_KEY: "hush" }, "name the account"],
    ["azure://a.b/box", { AZURE_STORAGE_KEY: "hush" }, "an account's name"],
    ["azure://acc/My_Box", { AZURE_STORAGE_KEY: "hush" }, "a container's name"],
    ["azure://acc/box?endpoint=http://h", {}, "LOCKD_AZURE_SAS_TOKEN; Entra ID needs https://"],
    ["azure://acc/box", { LOCKD_AZURE_SAS_TOKEN_FILE: "sv=1&sig=hush" }, "a token, not a path"],
    ["azure://acc/box", { AZURE_STORAGE_KEY: "A=b;AccountKey=hush" }, "connection string"],
    ["azure://acc/box", { AZURE_STORAGE_KEY: "hush!" }, "base64"],
    ["azure://acc/box", { AZURE_SAS_TOKEN: "sv=hush" }, "in quotes"],
    ["azure://acc/box", { AZURE_SAS_TOKEN: "https://h/box?sig=hush" }, "holds a URL"],
    ["azure://acc/box", { LOCKD_AZURE_ENDPOINT: "https://h?sig=hush" }, "no credentials;"],
    ["azure://acc/box", { LOCKD_AZURE_ENDPOINT: "hush:10000" }, "must be a URL"],
  ] as const)("%s with %j is refused", ([url, env, says]) => {
    expect(() => found(url, { env })).toThrow(says);
    expect(() => found(url, { env })).not.toThrow("hush");
  });
});

describe("on Azurite", () => {
  test("only a write makes the container, and never a second time", async (context) => {
    const { url, keyEnv, client } = await azureContainer(context);
    const blobs = await blobsAt(url, { env: keyEnv });
    await Promise.all([blobs.get("log/1"), blobs.list("log/"), blobs.delete(["log/1"])]);
    expect(await client.exists()).toBe(false);
    expect(await blobs.create("log/1", body)).toMatchObject({ made: true });
    await client.delete();
    const gone = { kind: "failed", message: expect.stringContaining("was deleted") };
    await expect(blobs.get("log/2")).rejects.toMatchObject(gone);
    await expect(blobs.create("log/2", body)).rejects.toMatchObject(gone);
    expect(await client.exists()).toBe(false);
  });

  test("a refusal names its fix, and no secret", async (context) => {
    const { url, client, token } = await azureContainer(context);
    const refuses = async (env: Record<string, string>, fix: string): Promise<void> => {
      const blobs = await blobsAt(url, { env });
      const error: unknown = await blobs.create("log/1", body).catch((thrown) => thrown);
      expect(error).toMatchObject({ kind: "read_only", message: expect.stringContaining(fix) });
      expect(inspect(error, { depth: null })).not.toMatch(/sig=|hush/);
    };
    await refuses({ AZURE_SAS_TOKEN: token("rwdl") }, "create the container first");
    await client.create();
    await refuses({ AZURE_SAS_TOKEN: token("rl") }, "sp=rwdl");
    await refuses({ AZURE_SAS_TOKEN: token("rwdl", -60_000) }, "expired at");
    await refuses({ AZURE_STORAGE_KEY: "hush" }, "AZURE_STORAGE_KEY is a key of the account");
  });

  test("`lockd run` counts fencing tokens on, with a key and then a token", async (context) => {
    const { url, keyEnv, token } = await azureContainer(context);
    const sandbox = new Sandbox();
    context.onTestFinished(() => sandbox.remove());
    const words = ["run", "deploy", "--store", url, "--", "printenv", "LOCKD_FENCING_TOKEN"];
    // Empty, so that a token in the developer's environment does not win.
    const first = { ...keyEnv, AZURE_STORAGE_SAS_TOKEN: "", AZURE_SAS_TOKEN: "" };
    expect(await sandbox.run(words, { env: first })).toMatchObject({ code: 0, stdout: "1\n" });
    const env = { LOCKD_AZURE_SAS_TOKEN: token("rwdl") };
    expect(await sandbox.run(words, { env })).toMatchObject({ code: 0, stdout: "2\n" });
  });
});

describe("on a server that misbehaves", () => {
  async function served(context: TestContext, answer: RequestListener) {
    const server = createServer(answer).listen(0, "127.0.0.1");
    await once(server, "listening");
    context.onTestFinished(() => server.close().closeAllConnections());
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}/acc`;
    return blobsAt(`azure://acc/box?endpoint=${endpoint}`, { env: { AZURE_STORAGE_KEY: "hush" } });
  }

  test("a busy service is asked once for each call", async (context) => {
    let requests = 0;
    const blobs = await served(context, (_, response) => {
      requests += 1;
      response.writeHead(503, { "x-ms-error-code": "ServerBusy", connection: "close" }).end();
    });
    expect(await blobs.create("log/1", body)).toMatchObject({ made: false, why: "503 ServerBusy" });
    await expect(blobs.get("log/1")).rejects.toMatchObject({ kind: "unavailable" });
    await expect(blobs.list("log/")).rejects.toMatchObject({ kind: "unavailable" });
    await expect(blobs.delete(["log/1"])).rejects.toMatchObject({ kind: "unavailable" });
    expect(requests).toBe(4);
  });

  test("a connection is kept, and a refused one is named", async (context) => {
    const sockets = new Set<Socket>();
    const blobs = await served(context, ({ socket, method }, response) => {
      sockets.add(socket);
      const headers = { "last-modified": new Date().toUTCString(), etag: "1", "content-length": 1 };
      if (method === "PUT") response.writeHead(201).end();
      else response.writeHead(206, { ...headers, "content-range": "bytes 0-0/1" }).end("x");
    });
    for (const name of ["log/1", "log/2"]) {
      expect(await blobs.create(name, body)).toMatchObject({ made: true });
      expect(await blobs.get(name)).toMatchObject({ blob: { size: 1 } });
    }
    expect(sockets.size).toBe(1);
    const env = { AZURE_SAS_TOKEN: "sig=hush" };
    const url = `azure://acc/box?endpoint=http://127.0.0.1:${await freePort()}/acc`;
    const error = await (await blobsAt(url, { env })).list("log/").catch((thrown) => thrown);
    expect(error.message).toMatch(/azure:\/\/acc\/box .*ECONNREFUSED/);
    expect(inspect(error, { depth: null })).not.toContain("hush");
  });

  test("a 404 that is not Azure's does not mean that a name is free", async (context) => {
    const blobs = await served(context, (_, response) => response.writeHead(404).end("no route"));
    await expect(blobs.get("log/1")).rejects.toThrow("check the endpoint");
  });

  test("an archived blob is blamed on the lifecycle rule", async (context) => {
    const headers = { "x-ms-error-code": "BlobArchived" };
    const blobs = await served(context, (_, response) => response.writeHead(409, headers).end());
    await expect(blobs.get("log/1")).rejects.toThrow("lifecycle rule");
  });

  test("a clock that is far off is named", async (context) => {
    const date = new Date(Date.now() - 7_200_000).toUTCString();
    const blobs = await served(context, (_, response) => response.writeHead(403, { date }).end());
    await expect(blobs.list("log/")).rejects.toThrow(/clock is 12\d minutes off/);
  });

  test("a list goes on from its marker, without folders", async (context) => {
    const blobs = await served(context, ({ url = "" }, response) => {
      const isFirst = !url.includes("marker=m1");
      const entry = (name: string, size: number): string =>
        `<Blob><Name>${name}</Name><Properties><Content-Length>${size}</Content-Length>` +
        `<Creation-Time>${new Date(5000).toUTCString()}</Creation-Time></Properties></Blob>`;
      const entries = isFirst ? entry("content/a", 0) : entry("content/a/0", 1);
      const rest = `<Blobs>${entries}</Blobs><NextMarker>${isFirst ? "m1" : ""}</NextMarker>`;
      response.setHeader("content-type", "application/xml");
      response.end(`<EnumerationResults>${rest}</EnumerationResults>`);
    });
    expect(await blobs.list("content/")).toMatchObject({ blobs: [], next: "m1" });
    expect(await blobs.list("content/", "m1")).toMatchObject({
      blobs: [{ name: "content/a/0", written: 5000 }],
      next: undefined,
    });
  });

  test("a request that hangs ends with its signal", async (context) => {
    const stop = new AbortController();
    const blobs = await served(context, () => stop.abort(new Error("enough")));
    await expect(blobs.get("log/1", undefined, stop.signal)).rejects.toThrow("enough");
  });
});
