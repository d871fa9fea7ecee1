/** The options of a task, and how a request carries them. */

import { checkSize } from "./blobs.js";
import { checkOptions, toJson, uint64 } from "./values.js";

/** Options that are not set have the defaults of the cluster. */
export interface TaskOptions {
  /** Default: "default". */
  queue?: string;
  /** Higher values run first. */
  priority?: number;
  delayMs?: number;
  maxAttempts?: number;
  backoffInitialMs?: number;
  backoffMaxMs?: number;
  attemptTimeoutMs?: number;
  totalTimeoutMs?: number;
  /** How long a dead run can be retried before its cleanups start; 0 is immediately. Default: until it is purged. */
  cleanUpAfterMs?: number;
  /** How long a finished task and its result are kept. After that, `result` reads the run history. */
  retentionMs?: number;
  labels?: Record<string, string>;
  /** Tasks of a queue with the same key run one at a time. Each holds it from its first start until it ends. */
  concurrencyKey?: string;
  /** With "queue", a task releases its `concurrencyKey` while it waits or backs off. */
  concurrencyStrategy?: "queue";
}

export const TASK_OPTIONS: readonly (keyof TaskOptions)[] = [
  "queue",
  "priority",
  "delayMs",
  "maxAttempts",
  "backoffInitialMs",
  "backoffMaxMs",
  "attemptTimeoutMs",
  "totalTimeoutMs",
  "cleanUpAfterMs",
  "retentionMs",
  "labels",
  "concurrencyKey",
  "concurrencyStrategy",
];

export function queueOf(options: TaskOptions): string {
  return options.queue ?? "default";
}

export function specOf({ concurrencyKey, concurrencyStrategy, labels, ...options }: TaskOptions) {
  if (concurrencyStrategy != null && concurrencyStrategy !== "queue") {
    throw new TypeError(`concurrencyStrategy must be "queue" or undefined, not ${JSON.stringify(concurrencyStrategy)}`);
  }
  return {
    ...options,
    delayMs: uint64(options.delayMs, "delayMs"),
    backoffInitialMs: uint64(options.backoffInitialMs, "backoffInitialMs"),
    backoffMaxMs: uint64(options.backoffMaxMs, "backoffMaxMs"),
    attemptTimeoutMs: uint64(options.attemptTimeoutMs, "attemptTimeoutMs"),
    totalTimeoutMs: uint64(options.totalTimeoutMs, "totalTimeoutMs"),
    cleanUpAfterMs: options.cleanUpAfterMs == null ? undefined : uint64(options.cleanUpAfterMs, "cleanUpAfterMs"),
    retentionMs: uint64(options.retentionMs, "retentionMs"),
    labels: labels && Object.fromEntries(Object.entries(labels).map(([name, value]) => [name, value || ""])),
    needs: concurrencyKey ? { concurrencyKey, concurrencyLimit: 1n, exclusive: !concurrencyStrategy } : undefined,
  };
}

export function submission(
  definition: { name: string; options: TaskOptions },
  input: unknown,
  given: TaskOptions,
  known: string[] = [],
) {
  checkOptions(given, [...TASK_OPTIONS, ...known]);
  const overrides = Object.entries(given as Record<string, unknown>).filter(([, value]) => value !== undefined);
  const options: TaskOptions = { ...definition.options, ...Object.fromEntries(overrides) };
  const what = `the input of task "${definition.name}"`;
  const payload = checkSize(toJson(input, what), what);
  return { ...specOf(options), queue: queueOf(options), type: definition.name, payload };
}
