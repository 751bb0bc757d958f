export { RemoteCaller as HttpTransport } from "./remote-caller.ts";
