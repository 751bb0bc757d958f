/** Backup and restore endpoints; both stream with backpressure. */
import { backupCalls } from "../../../api/operations/backups.ts";
import { readHead, routesOf, sendResult } from "../../../server/endpoints/from-table.ts";
import { ClientGone, type Exchange } from "../../../server/http/exchange.ts";
import { stateBody } from "../../../server/http/request-body.ts";
import { discardBody } from "../../../server/http/request-chunks.ts";

/** A failure in mid-stream reaches the router, which cuts the connection. */
async function save(exchange: Exchange): Promise<void> {
  exchange.request.resume();
  const request = readHead(backupCalls.save, exchange);
  const { backups } = exchange.lockdFor(backupCalls.save, request);
  const body = await backups.save(request, exchange);
  const { response } = exchange;
  try {
    if (response.destroyed) throw new ClientGone();
    const headers = ["Content-Type", "application/octet-stream"];
    response.writeHead(200, exchange.head(headers, undefined));
    for await (const chunk of body) await exchange.write(chunk);
    response.end();
  } finally {
    await body.close();
  }
}

async function restore(exchange: Exchange): Promise<void> {
  const { backups } = exchange.lockdFor(backupCalls.restore, {});
  const result = await backups.restore({}, await stateBody(exchange), exchange);
  discardBody(exchange.request);
  sendResult(exchange, backupCalls.restore, result);
}

export const backupRoutes = routesOf(backupCalls, [
  { operation: backupCalls.save, run: save },
  { operation: backupCalls.restore, run: restore },
]);
