/** The retry policies of `ctx.retrying`: which one applies to a step, and when the step runs again. */

import { AsyncLocalStorage } from "node:async_hooks";
import { type Failure, PermanentError, TimeoutError, errorOf } from "./errors.js";
import { within } from "./scope.js";
import { checkOptions } from "./values.js";

/** As in the options of a task, 0 selects the default. */
export interface RetryOptions {
  /** How often a step runs before the handler sees its failure. Default: 3. */
  maxAttempts?: number;
  /** The delay before the first retry, which doubles for each further one. Default: 1,000. */
  backoffInitialMs?: number;
  /** The longest delay, before jitter. Default: 60,000. */
  backoffMaxMs?: number;
  /** How long each try may take before it fails and its `ctx.abortSignal` fires. Default: no limit. */
  timeoutMs?: number;
}

export type RetryPolicy = Required<RetryOptions>;

/** A step that has failed and will run again. The journal stores this with each such failure. */
export interface Backoff {
  /** How often the step has failed. */
  failures: number;
  /** When it runs again, in cluster time. */
  deadline: number;
}

const DEFAULTS: RetryPolicy = { maxAttempts: 3, backoffInitialMs: 1_000, backoffMaxMs: 60_000, timeoutMs: 0 };
const NAMES = Object.keys(DEFAULTS) as (keyof RetryPolicy)[];
const JITTER = 0.2;
const MAX_TIMER_MS = 2 ** 31 - 1; // Node.js fires a longer timer immediately

// The scopes of scope.ts cannot hold this, because all branches of a handler share the scope of a turn.
const blocks = new AsyncLocalStorage<{ owner: object; policy: RetryPolicy }>();

/** Calls `body`. The policy applies to the steps of `owner` that it starts, even after an `await`. */
export function withPolicy<T>(owner: object, options: RetryOptions, body: () => T): T {
  if (typeof options !== "object" || typeof body !== "function") {
    throw new TypeError("ctx.retrying needs options and a function: ctx.retrying({ maxAttempts: 5 }, async () => ...)");
  }
  checkOptions(options, NAMES);
  const policy = { ...DEFAULTS };
  for (const name of NAMES) {
    const value = options[name] ?? 0;
    if (!Number.isSafeInteger(value) || value < 0) {
      throw new TypeError(`${name} must be a whole number that is not negative, but is ${value}`);
    }
    if (value) policy[name] = value;
  }
  return blocks.run({ owner, policy }, body);
}

/** Returns the policy of the innermost block. Through a shared connection, a handler can inherit another task's. */
export function currentPolicy(owner: object): RetryPolicy | undefined {
  const block = blocks.getStore();
  return block?.owner === owner ? block.policy : undefined;
}

/** Settles like one try of a step, unless its time expires first. That also aborts `controller`. */
export function timed<T>(work: Promise<T>, id: string, timeoutMs: number, controller: AbortController): Promise<T> {
  return new Promise((resolve, reject) => {
    const expire = () => {
      const error = new TimeoutError(`${id} timed out after ${timeoutMs} ms`);
      reject(error);
      controller.abort(error);
    };
    const timer = within(undefined, () => setTimeout(expire, Math.min(timeoutMs, MAX_TIMER_MS)).unref());
    void work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** Returns the backoff after a failure, or undefined if that failure is final. */
export function nextBackoff(
  policy: RetryPolicy,
  previous: Backoff | undefined,
  failure: Failure,
  now: number,
): Backoff | undefined {
  const failures = (previous?.failures ?? 0) + 1;
  if (failures >= policy.maxAttempts || errorOf(failure) instanceof PermanentError) return undefined;
  const ms = Math.min(policy.backoffInitialMs * 2 ** (failures - 1), policy.backoffMaxMs);
  return { failures, deadline: now + Math.ceil(ms * (1 + JITTER * Math.random())) };
}
