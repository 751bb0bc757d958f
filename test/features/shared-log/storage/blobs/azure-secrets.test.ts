/** A SAS token in a file is read again, in whatever way the file is renewed. */
import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { inspect } from "node:util";
import { expect, type TestContext, test } from "vitest";
import { azureRefusal, ownAzure } from "../../../../support/azure-server.ts";
import { blobsAt, ownDirectory } from "../../../../support/test-blobs.ts";

async function withFile(context: TestContext) {
  const azure = await ownAzure(context);
  const file = path.join(ownDirectory(context), "sas");
  const opened = () => blobsAt(azure.url, { env: { LOCKD_AZURE_SAS_TOKEN_FILE: file } });
  const sentBy = async (blobs: Awaited<ReturnType<typeof opened>>) => {
    let sent = "";
    azure.before = (_, query): undefined => {
      sent = `${query.get("sv")} ${query.get("sig")}`;
    };
    await blobs.list("log/");
    return sent;
  };
  return { azure, file, opened, sentBy };
}

test("each request has the newest token that the file has held", async (context) => {
  const { file, opened, sentBy } = await withFile(context);
  writeFileSync(file, "sv=1&sig=first\n");
  const blobs = await opened();
  expect(await sentBy(blobs)).toBe("1 first");
  writeFileSync(file, "sv=1&sig=second");
  expect(await sentBy(blobs)).toBe("1 second");
  for (const half of ["", "sv=1&si"]) {
    writeFileSync(file, half);
    expect(await sentBy(blobs)).toBe("1 second");
  }
  rmSync(file);
  expect(await sentBy(blobs)).toBe("1 second");
  // As Kubernetes mounts a Secret.
  symlinkSync("data/sas", file);
  for (const version of ["third", "fourth"]) {
    const folder = path.join(file, "..", version);
    mkdirSync(folder);
    writeFileSync(path.join(folder, "sas"), `sv=1&sig=${version}`);
    symlinkSync(version, `${folder}.link`);
    renameSync(`${folder}.link`, path.join(file, "../data"));
    expect(await sentBy(blobs)).toBe(`1 ${version}`);
  }
});

test.for(["utf8", "utf16le"] as const)("a file from Windows works: %s", async (as, context) => {
  const { file, opened, sentBy } = await withFile(context);
  writeFileSync(file, "\ufeff?sv=1&sig=a%2Bb%3D\r\n", as);
  expect(await sentBy(await opened())).toBe("1 a+b=");
});

test("a file that is missing at the start is waited for", async (context) => {
  const { file, opened, sentBy } = await withFile(context);
  const opening = opened();
  setTimeout(() => writeFileSync(file, "sv=1&sig=late"), 150);
  expect(await sentBy(await opening)).toBe("1 late");
});

test("a file without a token is named, and not quoted", async (context) => {
  const directory = ownDirectory(context);
  const contents = { empty: "\n", key: "hush", lines: "sig=hush\nsig=hush", url: "https://h?hush" };
  for (const [name, text] of Object.entries(contents)) writeFileSync(`${directory}/${name}`, text);
  const reasons = {
    absent: "cannot be read (ENOENT)",
    empty: "is empty",
    key: "is not a whole SAS token",
    lines: "holds several lines",
    url: "holds a URL",
    ".": "is not a small file",
  };
  const refuses = async ([name, why]: [string, string]): Promise<void> => {
    const file = path.join(directory, name);
    const settings = { env: {}, azureSasTokenFile: file };
    const url = "azure://acc/box?endpoint=http://127.0.0.1:1/acc";
    const error = await blobsAt(url, settings).catch((thrown) => thrown);
    expect(error).toMatchObject({ code: "invalid_store" });
    expect(error.message).toContain(`the file ${file} ${why}`);
    expect(inspect(error)).not.toContain("hush");
  };
  await Promise.all(Object.entries(reasons).map(refuses));
});

test.for(["se", "ske"])("a token past its %s is called expired", async (field, context) => {
  const { azure, file, opened } = await withFile(context);
  writeFileSync(file, `${field}=2020-01-01T00%3A00%3A00Z&sig=hush`);
  const blobs = await opened();
  rmSync(file);
  azure.before = () => azureRefusal(403, "AuthenticationFailed");
  const error = await blobs.get("log/1").catch((thrown) => thrown);
  expect(error.message).toMatch(/sas expired at 2020-01-01T00:00.*cannot be read \(ENOENT\)/);
  expect(inspect(error, { depth: null })).not.toContain("hush");
});

test("a token that is refused while its file changes is tried again", async (context) => {
  const { azure, file, opened } = await withFile(context);
  writeFileSync(file, "sig=whole");
  const blobs = await opened();
  azure.before = () => {
    writeFileSync(file, "sig=ha");
    return azureRefusal(403, "AuthenticationFailed");
  };
  await expect(blobs.get("log/1")).rejects.toMatchObject({ kind: "unavailable" });
});
