// Preloaded into each server: its connections to another server go to the proxy of that link, so
// that a test can cut one link while `--self` stays the address that clients use.
const { Socket } = require("node:net");

const proxyPorts = JSON.parse(process.env.TEST_PROXY_PORTS);
const connect = Socket.prototype.connect;

Socket.prototype.connect = function (options, ...rest) {
  const port = proxyPorts[options?.port];
  return connect.call(this, port === undefined ? options : { ...options, port }, ...rest);
};
