/** Compares what the members report, and what their `islands.json` holds, with the machines. */
import { islandNameOf, type Machines } from "./machines.ts";
import type { Server } from "./server.ts";

/** Waits until the members that run agree with the table. No operator helps them. */
export function settle(machines: Machines, { needsLeader = false } = {}): Promise<void> {
  return machines.eventually("the machines", async () => {
    const problems: string[] = [];
    for (const server of machines.members.filter((one) => one !== machines.absent)) {
      const found = server.isServing
        ? [
            ...(await statusProblems(machines, server, needsLeader)),
            ...listProblems(machines, server),
          ]
        : ["it does not serve"];
      problems.push(...found.map((text) => `on ${server.name} (${islandNameOf(server)}), ${text}`));
    }
    return problems;
  });
}

function differences(what: string, found: readonly string[], expected: readonly string[]) {
  const extra = found.filter((one) => !expected.includes(one));
  const missing = expected.filter((one) => !found.includes(one));
  return [
    ...extra.map((one) => `${what} has ${one}`),
    ...missing.map((one) => `${what} lacks ${one}`),
  ];
}

function row(name: string | undefined, backendHash: string | undefined, at: unknown): string {
  return `${name} (${backendHash?.slice(0, 8)}) at ${at}`;
}

const rowOf = (server: Server) => row(islandNameOf(server), server.backendHash, server.endpoint);

async function statusProblems(
  { members, absent, on }: Machines,
  server: Server,
  needsLeader: boolean,
) {
  const status = await server.node.engine.islands.status({});
  const { islands, config, awaited = [], members: live } = status;
  if (config === undefined) return ["the store is in no cluster"];
  const shown = islands.map((one) => row(one.name, one.backendHash, one.endpoints));
  const isUp = (endpoint: string | undefined): boolean => endpoint !== absent?.endpoint;
  const troubled = islands.filter(
    ({ reachable, role, epoch, copies, leaving, refuses }) =>
      !reachable ||
      !/^(voter|member)$/.test(role) ||
      epoch !== config.epoch ||
      copies ||
      leaving ||
      refuses,
  );
  const lost = config.voters.filter((one) => !absent && !on.operator.diskOf(one, config));
  // The lease of a leader that has stopped outlasts it, and the next operation need not wait.
  const hasLeader = members.some((one) => one.leads && one.endpoint === status.leaderEndpoint);
  return [
    ...(hasLeader || !needsLeader ? [] : [`the leader is said to be at ${status.leaderEndpoint}`]),
    ...differences("the status", shown, members.map(rowOf)),
    ...differences(
      "the configuration",
      config.islands,
      members.map((one) => one.backendHash),
    ),
    ...differences(
      "the member list",
      live.filter(isUp),
      members.map((one) => one.endpoint).filter(isUp),
    ),
    ...awaited.filter(isUp).map((endpoint) => `the status awaits ${endpoint}`),
    ...troubled
      .filter((one) => isUp(one.endpoint))
      .map((one) => `the status has ${JSON.stringify(one)}`),
    ...lost.map((one) => `the voter ${one.backendHash} does not vote`),
  ];
}

function listProblems(machines: Machines, server: Server): readonly string[] {
  const { members } = machines;
  const { servers, revoked } = server.islandList.current;
  const listed = servers.map((one) => row(one.name, one.backendHash, one.endpoint));
  // A server that has always been alone writes no file.
  const isUnwritten = members.length === 1 && listed.length === 0;
  const problems = differences("islands.json", listed, isUnwritten ? [] : members.map(rowOf));
  for (const [member, own] of machines.serials) {
    const { serials = [], presented = [] } =
      servers.find(({ endpoint }) => endpoint === member.endpoint) ?? {};
    const known = [...serials, ...presented];
    // Certificates that a server has replaced may be known or not, and it need not list its own.
    const due = member === server ? [] : (member.enrolled?.presented ?? []);
    const expected = own.filter((one) => due.includes(one) || known.includes(one));
    problems.push(
      ...differences(`the list of serials of ${islandNameOf(member)}`, known, expected),
    );
    const wrong = own.filter((serial) => revoked.includes(serial));
    machines.on.check(
      "its certificates",
      wrong.length === 0,
      `${server.name} has revoked ${wrong} of ${rowOf(member)}`,
    );
  }
  const valid = machines.revoked.filter((serial) => !revoked.includes(serial));
  return [...problems, ...valid.map((serial) => `${serial} is not revoked`)];
}
