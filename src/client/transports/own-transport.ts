/** A program's own transport, which may have been written for a release with fewer calls. */
import { failure } from "../../api/errors.ts";
import type { Lockd, Transport } from "../../api/lockd.ts";

/** The client does without these calls, as it does with a server of 0.3.0. */
const optionalCalls = ["abandon", "awaitSlot", "replace", "storeId"] as const;

/** The transport, refusing the calls that it lacks as a server would. */
export function withAllCalls(transport: Transport): Lockd {
  const { queues, schedules } = transport;
  const missing = optionalCalls.filter((name) => transport[name] === undefined);
  return withMembers(transport, {
    ...refusing(missing),
    ...(queues && !queues.outcome && { queues: withMembers(queues, refusing(["outcome"])) }),
    ...(schedules && !schedules.run && { schedules: withMembers(schedules, refusing(["run"])) }),
  }) as Lockd;
}

function refusing(names: readonly string[]): Record<string, unknown> {
  const refuse = (name: string) => () =>
    Promise.reject(failure("not_found", `the transport has no call ${name}`));
  return Object.fromEntries(names.map((name) => [name, refuse(name)]));
}

/** `target` may be an instance with private fields, so it is neither copied nor inherited from. */
function withMembers(target: object, members: Readonly<Record<string, unknown>>): object {
  if (Object.keys(members).length === 0) return target;
  const get = (_: object, name: string): unknown => {
    if (Object.hasOwn(members, name)) return members[name];
    const member: unknown = Reflect.get(target, name);
    return typeof member === "function" ? member.bind(target) : member;
  };
  return new Proxy({}, { get });
}
