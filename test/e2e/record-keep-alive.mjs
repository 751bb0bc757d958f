// Prints each change of a socket's keep-alive, which no interface of Node.js shows afterwards.
import { Socket } from "node:net";

const { setKeepAlive } = Socket.prototype;

Socket.prototype.setKeepAlive = function (isOn, delayMs) {
  console.error(`keep-alive ${isOn ? `after ${delayMs} ms` : "off"}`);
  return setKeepAlive.call(this, isOn, delayMs);
};
