import { expect, onTestFinished, test, vi } from "vitest";
import { LockdTransportError } from "../../src/api/errors.ts";
import { Dashboard } from "../../src/tui/dashboard.ts";
import { focused, initialState } from "../../src/tui/view-model/state.ts";
import { watch } from "../../src/tui/watching.ts";
import { standsStill, until } from "../support/until.ts";
import { FakeSource, sampleNowMs } from "./support/sample-data.ts";

test("a refused certificate is shown, and tried again only when the user asks", async () => {
  const size = { columns: 80, rows: 23 };
  const options = { labels: ["one"], writable: false, refreshMs: 1, size, nowMs: sampleNowMs };
  const dashboard = new Dashboard(initialState(options), () => {});
  const source = new FakeSource();
  const snapshot = vi.spyOn(source, "poll");
  snapshot.mockRejectedValue(new LockdTransportError("tls_fatal", "it is revoked"));
  const stopping = new AbortController();
  onTestFinished(() => stopping.abort());
  const { wake } = watch({ dashboard, source, server: 0 }, stopping.signal);
  expect(await standsStill(() => snapshot.mock.calls.length)).toBe(1);
  expect(focused(dashboard.state).failure).toEqual({ code: "tls_fatal", detail: "it is revoked" });
  wake();
  await until(() => snapshot.mock.calls.length === 2);
});
