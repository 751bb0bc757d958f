import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { serverVersionMin, versionPath } from "../../src/api/versions.ts";

export const versionBody = JSON.stringify({ version: serverVersionMin });

/** For a stand-in of a server: tells clients its version, and passes on every other request. */
export function withVersion(listener: RequestListener): RequestListener {
  return (request: IncomingMessage, response: ServerResponse) => {
    if (request.url?.endsWith(versionPath)) response.end(versionBody);
    else listener(request, response);
  };
}
