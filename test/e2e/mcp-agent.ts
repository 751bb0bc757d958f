/** A client of the official SDK, with a `lockd mcp` of its own. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { Client, type VersionNegotiationMode } from "@modelcontextprotocol/client";
import { StdioServerTransport } from "@modelcontextprotocol/server/stdio";
import { expect, onTestFinished } from "vitest";
import type { Sandbox } from "./sandbox.ts";

/** The SDK would give up after a minute, which a busy machine may need. */
export const patience = { timeout: 600_000 };

const longTimeouts = ["--timeout=5m", "--close-timeout=5m", "--keepalive-timeout=5m"];

export interface ToolResult {
  readonly text: string;
  readonly isError: boolean;
}

export interface TestAgent {
  readonly client: Client;
  readonly child: ChildProcess;
  readonly ended: Promise<{ readonly code: number | null; stdout: string; stderr: string }>;
  call(tool: string, input?: object, signal?: AbortSignal): Promise<ToolResult>;
  /** The text of a call that must succeed. */
  ok(tool: string, input?: object): Promise<string>;
  /** The text of a call that must give a tool error. */
  refused(tool: string, input?: object): Promise<string>;
}

interface AgentOptions {
  readonly env?: object;
  readonly mode?: VersionNegotiationMode;
}

/** Its leases and calls outlast any stall, unless `words` has a `--ttl`. It ends with the test. */
export async function startAgent(
  sandbox: Sandbox,
  words: readonly string[] = [],
  { env, mode = "legacy" }: AgentOptions = {},
): Promise<TestAgent> {
  const ttl = words.includes("--ttl") ? [] : ["--ttl", "20m", ...longTimeouts];
  const child = spawn(
    "/bin/sh",
    ["-c", `exec ${sandbox.command} "$@"`, "sh", "mcp", ...words, ...ttl],
    {
      cwd: sandbox.directory,
      env: { ...sandbox.env, ...env },
    },
  );
  const output = { stdout: "", stderr: "" };
  // The SDK's transport for clients hides its process. This one speaks the same on any two streams.
  const transport = new StdioServerTransport(child.stdout, child.stdin);
  const client = new Client({ name: "test", version: "1" }, { versionNegotiation: { mode } });
  const ended = once(child, "close").then(([code]) => ({ code: code as number | null, ...output }));
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await ended;
  });
  for (const stream of ["stdout", "stderr"] as const) {
    child[stream].on("data", (chunk: Buffer) => {
      output[stream] += chunk;
    });
  }
  await client.connect(transport, patience).catch(async (cause: unknown) => {
    child.kill("SIGKILL");
    const { code, stderr } = await ended;
    throw new Error(`lockd mcp ended with ${code ?? child.signalCode}: ${stderr}`, { cause });
  });
  const call: TestAgent["call"] = async (name, input = {}, signal) => {
    const options = { ...patience, ...(signal && { signal }) };
    const { content, isError } = await client.callTool({ name, arguments: { ...input } }, options);
    const text = content.map((part) => (part.type === "text" ? part.text : "")).join("");
    return { text, isError: isError === true };
  };
  const expecting = (isError: boolean) => async (tool: string, input?: object) => {
    const result = await call(tool, input);
    expect(result.isError, result.text).toBe(isError);
    return result.text;
  };
  return { client, child, ended, call, ok: expecting(false), refused: expecting(true) };
}

/** The id in the result of `add_task` or `take_task`; empty if there was no task. */
export function taskIdOf(text: string): string {
  return /^(?:Added|You hold) the task ([\w-]+)/m.exec(text)?.[1] ?? "";
}
