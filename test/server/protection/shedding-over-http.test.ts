/** Load shedding as the clients and the operator of a server see it. */
import { expect, onTestFinished, test } from "vitest";
import { startObservedServer } from "../../support/observed-server.ts";
import type { SettingFlags } from "../../support/protection-settings.ts";
import { until } from "../../support/until.ts";
import { call, RawConnection } from "../raw-http.ts";

/** A server that stays engaged, because two callers wait for a held key. */
async function engagedServer(flags: SettingFlags) {
  const limit = { "qrf-lock-hard-limit": "2", "lsf-sample-interval": "5ms" };
  const server = await startObservedServer({ flags: { ...limit, ...flags } });
  onTestFinished(() => server.stop());
  const acquire = (key: string) =>
    call(`${server.url}/v1/acquire`, { body: JSON.stringify({ key, owner: "me" }) });
  const shows = (line: string) => until(async () => expect(await server.scrape()).toContain(line));
  const { json: lease } = await acquire("held");
  for (const _ of [1, 2]) acquire("held").catch(() => {});
  await shows("\nlockd_qrf_state 2\n");
  return { server, acquire, shows, lease };
}

const paced = '_kind="lock",lockd_qrf_state="engaged",lockd_qrf_throttle="true"} 1\n';

test("a delay beyond the longest wait is a 429 that says when to come back", async () => {
  const { server, acquire } = await engagedServer({
    "qrf-engaged-delay": "1s",
    "qrf-max-wait": "10ms",
  });
  expect(await acquire("free")).toMatchObject({
    status: 429,
    headers: { "retry-after": "1", "x-lockd-qrf-state": "engaged" },
    json: { error: "throttled", detail: "perimeter defence engaged", retry_after_seconds: 1 },
  });
  expect((await call(`${server.url}/readyz`)).status).toBe(200);
  expect((await call(`${server.url}/v1/x/overview`)).json.qrf_state).toBe("engaged");
  const page = await server.scrape();
  expect(page).toContain(paced);
  expect(page).toContain('lockd_http_errors_total{lockd_error_code="throttled"} 1\n');
  expect(page).toMatch(/_from="disengaged",.*_to="engaged",.*_reason="lock_inflight_hard"\} 1\n/);
  expect(page).toMatch(/^lockd_lsf_sample_total [1-9]/m);
});

test("those who wait for a key cannot make its holder lose it, or keep it", async () => {
  const { server, lease } = await engagedServer({
    "qrf-engaged-delay": "1h",
    "qrf-max-wait": "10ms",
  });
  const headers = { "x-fencing-token": String(lease.fencing_token) };
  const body = JSON.stringify({ key: "held", lease_id: lease.lease_id, txn_id: lease.txn_id });
  for (const verb of ["keepalive", "release"]) {
    expect((await call(`${server.url}/v1/${verb}`, { headers, body })).status).toBe(200);
  }
});

test("a shorter delay is served, and the response says nothing of it", async () => {
  const { acquire, shows } = await engagedServer({ "qrf-engaged-delay": "20ms" });
  const response = await acquire("free");
  expect([response.status, response.headers["x-lockd-qrf-state"]]).toEqual([200, undefined]);
  await shows(paced);
});

test("a delayed request ends with its connection, and takes no lease", async () => {
  const { server, shows } = await engagedServer({
    "qrf-engaged-delay": "1h",
    "qrf-max-wait": "2h",
  });
  const connection = new RawConnection(server.url);
  const body = '{"key":"free","owner":"me"}';
  connection.say(`POST /v1/acquire HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  await shows(paced);
  await shows("\nlockd_http_inflight 3\n");
  connection.socket.destroy();
  await shows("\nlockd_http_inflight 2\n");
  expect((await call(`${server.url}/v1/x/status?key=free`)).json.held).toBe(false);
});
