// Preloaded into every Node.js process of a test run, to record which version runs which program.
const start = { version: process.version, program: process.argv[1] ?? "" };
if (process.env.TEST_NODE_STARTS) {
  require("node:fs").appendFileSync(process.env.TEST_NODE_STARTS, `${JSON.stringify(start)}\n`);
}
