// Wine 8 refuses the options of TCP keep-alive, and with them the connection.
import { Socket } from "node:net";

Socket.prototype.setKeepAlive = function () {
  return this;
};
