/** A queue's name, types and defaults in one object, on the public calls of a client. */

import { escapeControls } from "../../api/control-characters.ts";
import { normalizeQueue } from "../../api/names.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { NotText } from "../../platform/bytes/text-encoding.ts";
import { checkArguments, invalidOption } from "../arguments/argument-checks.ts";
import { atCaller } from "../arguments/checked-calls.ts";
import { callOptions } from "../calls/call-options.ts";
import { type ClientBase, checkClient } from "../calls/client-base.ts";
import { isFirstWarning, warnProgram } from "../calls/client-options.ts";
import { type Destination, pathText, warnOfLostData } from "../calls/lost-data.ts";
import { startConsumers } from "../consumers/consumer-group.ts";
import type { ConsumerContext } from "../consumers/consumer-types.ts";
import { PermanentError } from "../queue/permanent-error.ts";
import type { QueueClient } from "../queue/queue-client-types.ts";
import { enqueueOptions } from "../queue/queue-signatures.ts";
import type { Database, LockdClient } from "../types.ts";
import { checkedPayload, wrongPayload } from "./payload-check.ts";
import { withSchemaDefaults } from "./schema-defaults.ts";
import type { JobProducer, PayloadSchema, Queue, QueueOptions } from "./typed-queue-types.ts";

const signature = [
  ["client", "any"],
  ["name", "queue"],
  ["options?", { ...enqueueOptions, schema: "any" }],
] as const;

/** Fields that a warning names; each item of a list may have its own. */
const namedFieldsMax = 5;

interface Definition extends Destination {
  readonly queue: string;
  readonly schema: PayloadSchema<unknown> | undefined;
  readonly defaults: object;
}

/**
 * Ties the producers and the workers of a queue together by their types. It stores nothing, so
 * each program can define the queues that it uses.
 *
 * @example
 *   const mails = defineQueue<Mail, Receipt>(lockd, "mails", { schema });
 *   await mails.enqueue(mail);
 *   const group = mails.work(({ payload }) => send(payload), { workers: 4 });
 * @throws LockdConfigError, and LockdApiError with code invalid_queue or invalid_namespace
 */
export function defineQueue<Payload, Result = unknown, Input = Payload>(
  client: LockdClient,
  name: string,
  options?: QueueOptions<Payload, Input>,
): Queue<Payload, Result, Input> {
  let definition: Definition;
  try {
    definition = checkedDefinition(client, name, options);
  } catch (error) {
    throw atCaller(error, defineQueue);
  }
  const { namespace } = definition;
  const queue: Queue<unknown, unknown, unknown> = {
    name,
    namespace,
    ...producer(definition, client),
    in: ((target: object, transaction?: unknown) =>
      producerIn(definition, target, transaction)) as Queue<unknown>["in"],
    wait: async (messageId, call) =>
      await client.queues.wait(
        name,
        messageId,
        withFixed("wait", callOptions(call || undefined), { namespace }),
      ),
    work(run, workOptions) {
      if (typeof run !== "function") throw invalidOption("work(handler, options?) needs a handler");
      const handler = async (context: ConsumerContext) => {
        const payload = await receivedPayload(definition, context);
        // A copy of the context would make a signal for each job.
        return await run(Object.assign(context, { payload }) as Parameters<typeof run>[0]);
      };
      const { signal, ...consumer } = workOptions ?? {};
      const config = withFixed("work", consumer as object, { queue: name, namespace, handler });
      return startConsumers(client, [config], { signal });
    },
  };
  return queue as Queue<Payload, Result, Input>;
}

/** Adds the options that the queue sets itself. @throws LockdConfigError for another value */
function withFixed<Fixed extends object>(method: string, options: object, fixed: Fixed): Fixed {
  for (const [name, value] of Object.entries(fixed)) {
    if ((Reflect.get(options, name) ?? value) === value) continue;
    throw invalidOption(`${method}: defineQueue sets a job's ${name}`);
  }
  return { ...options, ...fixed };
}

function checkedDefinition(
  client: LockdClient,
  queue: string,
  given: QueueOptions<unknown, unknown> | undefined,
): Definition {
  checkClient(client, "defineQueue");
  if ("~standard" in Object(given))
    throw invalidOption("defineQueue: pass the schema as { schema }");
  checkArguments("defineQueue", signature, [client, queue, given]);
  normalizeQueue(queue);
  const { schema, namespace, ...defaults } = given ?? {};
  if (schema && typeof schema["~standard"]?.validate !== "function") {
    throw invalidOption("defineQueue: schema must be a Standard Schema, such as one of zod");
  }
  for (const option of ["unique", "dedupeKey"]) {
    if (!Reflect.get(defaults, option)) continue;
    throw invalidOption(`defineQueue: a default for ${option} would merge all jobs into one`);
  }
  const { options } = client as unknown as ClientBase;
  return {
    options,
    queue,
    namespace: namespace ?? client.namespace,
    schema: schema ?? undefined,
    defaults,
  };
}

/** The JSON text of a payload. The schema checks what a worker will read of it. */
function payloadText(definition: Definition, payload: unknown, name = "payload"): string {
  const { queue, schema } = definition;
  let text: string | undefined;
  try {
    text = JSON.stringify(payload ?? null);
  } catch (cause) {
    throw wrongPayload(queue, `${name} has no JSON form: ${reasonOf(cause)}`, cause);
  }
  // JSON would make an empty object of a promise that its caller forgot to await.
  if (text === undefined || payload instanceof Promise) {
    throw wrongPayload(queue, `${name} has no JSON form`);
  }
  const stored =
    schema && withSchemaDefaults(text, (input) => checkedPayload({ queue, schema }, input, name));
  const changing = stored?.changing?.slice(0, namedFieldsMax).map((path) => name + pathText(path));
  if (changing !== undefined) warnOfChangingDefault(definition, changing.join(", "));
  warnOfLostData(payload, text, definition, name);
  return stored?.text ?? text;
}

function warnOfChangingDefault({ options, namespace, queue }: Definition, fields: string): void {
  if (!isFirstWarning(options, `defaults of ${namespace}/${queue}`)) return;
  const text =
    `${fields} in queue ${namespace}/${queue} will differ in each attempt, because the schema ` +
    "does not take back the values that it has generated; pass those to enqueue instead";
  warnProgram(options.logger, "client.queue.default_not_stored", escapeControls(text));
}

/**
 * A refusal by the schema is an ordinary failure: a worker of another release may accept the job.
 * @throws PermanentError only if the payload is not JSON
 */
async function receivedPayload({ queue, schema }: Definition, { message }: ConsumerContext) {
  let value: unknown;
  try {
    value = message.payloadBytes === 0 ? null : await message.payload.json();
  } catch (error) {
    if (!(error instanceof SyntaxError || error instanceof NotText)) throw error;
    const { message: reason } = wrongPayload(queue, `it is not JSON: ${error.message}`);
    throw new PermanentError(reason, error instanceof NotText ? { cause: error } : {});
  }
  return schema === undefined ? value : checkedPayload({ queue, schema }, value, "payload");
}

/** An option that is undefined keeps its default. */
function enqueueOptionsOf({ defaults, namespace }: Definition, own: object | undefined): object {
  if (own && typeof own !== "object") throw invalidOption("a job's options must be an object");
  const options: Record<string, unknown> = { ...defaults, namespace };
  for (const [option, value] of Object.entries(own ?? {}))
    options[option] = value ?? options[option];
  if (options.namespace !== namespace) throw invalidOption("defineQueue sets a job's namespace");
  options.contentType = "application/json";
  return options;
}

function producer(
  definition: Definition,
  target: Pick<QueueClient, "enqueue" | "enqueueMany">,
): JobProducer<unknown> {
  const { queue } = definition;
  return {
    enqueue: async (payload, options) =>
      await target.enqueue(
        queue,
        payloadText(definition, payload),
        enqueueOptionsOf(definition, options),
      ),
    async enqueueMany(jobs, options) {
      checkArguments("enqueueMany", [["jobs", "list"]], [jobs]);
      const messages = jobs.map((job, at) => {
        if (!("payload" in Object(job))) {
          throw invalidOption(`enqueueMany: jobs[${at}] must be an object with a payload`);
        }
        return { ...job, payload: payloadText(definition, job.payload, `jobs[${at}].payload`) };
      });
      return await target.enqueueMany(queue, messages, enqueueOptionsOf(definition, options));
    },
  };
}

/** Anything else is refused: jobs that seem to be in a transaction must not appear at once. */
function producerIn(definition: Definition, target: object, transaction: unknown) {
  if ("acquireAll" in Object(target) && transaction === undefined) {
    return producer(definition, target as QueueClient);
  }
  if (!("decider" in Object(target)) || !transaction) {
    throw invalidOption(
      "queue.in takes a transaction of lockd, or a database and a transaction of yours; " +
        "a handler has a tx only with transaction: true or a database",
    );
  }
  const database = target as Database<unknown>;
  const enqueue = async (payload: unknown, options?: object): Promise<void> => {
    const text = payloadText(definition, payload);
    await database.enqueue(
      transaction,
      definition.queue,
      text,
      enqueueOptionsOf(definition, options),
    );
  };
  return { enqueue };
}
