/**
 * Preloaded, this shows lockd and its tests the platform of a Mac. Node.js and the installed
 * packages still see the real one, because they choose their native code by it.
 */
const { platform } = process;

function platformOfCaller() {
  const { prepareStackTrace, stackTraceLimit } = Error;
  Error.stackTraceLimit = 1;
  Error.prepareStackTrace = (_, [caller]) => caller?.getFileName() ?? "node:";
  const trace = {};
  Error.captureStackTrace(trace, platformOfCaller);
  const file = trace.stack;
  Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  return /^node:|\/node_modules\//.test(file) ? platform : "darwin";
}

Object.defineProperty(process, "platform", { configurable: true, get: platformOfCaller });
