import type { KeyRepository } from "./keys/key-repository.ts";
import type { EngineOptions } from "./options.ts";
import type { Publish } from "./ports/engine-ports.ts";
import type { EngineQueues } from "./queues/engine-queues.ts";

/** What transactions use of their engine. */
export interface EngineParts {
  readonly options: EngineOptions;
  readonly shell: KeyRepository;
  readonly queues: () => EngineQueues;
  readonly loadLeases: () => Promise<void> | undefined;
  readonly publish: Publish;
}
