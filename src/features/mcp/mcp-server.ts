/**
 * Serves the tools on standard input and output. This file is bundled by itself, with the SDK, and
 * loads the library as any program does.
 */
import { McpServer } from "@modelcontextprotocol/server";
import { StdioServerTransport, serveStdio } from "@modelcontextprotocol/server/stdio";
import { createClient, type Transport } from "../../index.ts";
import { type Agent, Holdings } from "./agent.ts";
import { callTool } from "./call-tool.ts";
import { quoted } from "./results.ts";
import { tools } from "./tools.ts";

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
      server.registerTool(name, tool.config, async (input, { mcpReq: { signal } }) => {
        const call = callTool({ ...agent, signal }, tool, Object(input));
        running.add(call);
        const { text, isError } = await call.finally(() => running.delete(call));
        return { content: [{ type: "text", text }], isError };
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

  /** Some clients encode absent arguments as null or "", which the SDK would refuse. */
  override start(): Promise<void> {
    const receive = this.onmessage;
    this.onmessage = (message) => {
      const params = "params" in message ? message.params : undefined;
      if (params?.arguments === null || params?.arguments === "") params.arguments = {};
      receive?.(message);
    };
    return super.start();
  }

  override close(): Promise<void> {
    return super.close().finally(this.closed.resolve);
  }
}
