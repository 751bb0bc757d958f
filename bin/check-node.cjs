// Throws on a Node.js that lockd cannot run on. The command and `prepare` load this file, and the
// build puts it at the top of the library. It must parse in any version of Node.js.
{
  const isOld = Number.parseInt(process.versions.node, 10) < 26;
  // Temporal is an optional part of a build of Node.js.
  if (isOld || !("Temporal" in globalThis)) {
    const found = `${process.version}${isOld ? "" : " built without Temporal"}`;
    const message = `lockd needs Node.js 26, this is ${found} (${process.execPath})`;
    const error = new Error(`${message}; see https://nodejs.org/en/download`);
    throw Object.assign(error, { code: "node_too_old" });
  }
}
