/**
 * Serves the tools on standard input and output. This file is bundled by itself, with the SDK, and
 * loads the library as any program does.
 */
import { type CallToolResult, McpServer } from "@modelcontextprotocol/server";
import { StdioServerTransport, serveStdio } from "@modelcontextprotocol/server/stdio";
import { createClient, isRetryable, LockdError, type Transport } from "../../index.ts";
import { type Agent, Holdings } from "./agent.ts";
import { quoted, quotingNote, Refusal } from "./results.ts";
import { type Tool, tools } from "./tools.ts";

export interface McpOptions extends Pick<Agent, "owner" | "ttlMs" | "closeTimeoutMs"> {
  /** It is closed at the end. */
  readonly transport: Transport;
  readonly namespace: string;
  readonly version: string;
  /** Ends the session, as the end of standard input does. */
  readonly stopped: AbortSignal;
  readonly warn: (message: string) => void;
}

/** Resolves when the client has gone, and what it held has been given back. */
export async function serveMcp(options: McpOptions): Promise<void> {
  const { transport, namespace, closeTimeoutMs } = options;
  const lockd = createClient({ transport, namespace, closeTimeoutMs });
  const agent = { ...options, lockd, holdings: new Holdings() };
  const running = new Set<Promise<unknown>>();
  const newServer = (): McpServer => {
    const server = new McpServer({ name: "lockd", version: options.version });
    for (const [name, tool] of Object.entries(tools)) {
      server.registerTool(name, tool.config, (input, { mcpReq: { signal } }) => {
        const call = callTool({ ...agent, signal }, tool, input);
        running.add(call);
        return call.finally(() => running.delete(call));
      });
    }
    return server;
  };
  const stdio = new ObservedStdio();
  const onerror = ({ message }: Error): void => options.warn(quoted(message));
  const session = serveStdio(newServer, { transport: stdio, onerror });
  options.stopped.addEventListener("abort", () => void session.close());
  await stdio.closed.promise;
  // The calls are cancelled now. One that gets its lock nevertheless gives it back itself.
  await Promise.allSettled(running);
  await Promise.allSettled([...agent.holdings.held].map((one) => one.giveBack()));
  await lockd.close({ releaseSessions: true });
}

/** The transport also closes when its client stops reading, or sends too much. */
class ObservedStdio extends StdioServerTransport {
  readonly closed = Promise.withResolvers<void>();

  override close(): Promise<void> {
    return super.close().finally(this.closed.resolve);
  }
}

async function callTool(agent: Agent, tool: Tool, input: unknown): Promise<CallToolResult> {
  const { holdings, signal } = agent;
  await holdings.check({ signal });
  const { text, isError } = await tool.run(agent, input).then(
    (done) => ({ text: done, isError: false }),
    (error: unknown) => ({ text: failureText(error), isError: true }),
  );
  // Nobody reads the result of a cancelled call, so the losses are left for the next one.
  signal.throwIfAborted();
  const lines = [...holdings.takeLosses(), text];
  return { content: [{ type: "text", text: lines.join("\n") }], isError };
}

function failureText(error: unknown): string {
  if (error instanceof Refusal) return error.message;
  let advice = isRetryable(error) ? "Call again soon" : "Change the arguments, or tell your user";
  if (error instanceof LockdError && error.outcomeUnknown) advice = "It may have taken effect";
  return `The call failed: ${quoted(String(error))}. ${advice}.\n${quotingNote}`;
}
