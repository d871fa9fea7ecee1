/**
 * Reports runs that may be stuck behind a limiter or a mutex of this process.
 *
 * The pending calls of a run that is cancelled or suspended never settle. A limiter around such a
 * call cannot get its slot back: settling the promise would also run the handler's `catch`.
 */

const STALL_MS = 10_000;
const REPEAT_MS = 300_000; // for each task name

interface Watched {
  readonly claim: { taskId: string; type: string; attemptTimeoutMs: bigint };
  /** Since when the handler has awaited only something that the SDK does not know. */
  readonly stalledSince: number | undefined;
}

// A limiter can be shared by all workers of a process.
let lastAbandoned = "";

/** Notes that a task has left a durable call that will never settle. */
export function noteAbandoned(taskId: string): void {
  lastAbandoned = taskId;
}

export class Stalls {
  readonly #reportedAt = new Map<string, number>();

  constructor(private readonly log: (message: string) => void) {}

  /** Checks an execution that is losing its lease, because its attempts may time out before `STALL_MS`. */
  checkLost(execution: Watched): void {
    this.check([execution], undefined, Math.min(Number(execution.claim.attemptTimeoutMs) / 2 || STALL_MS, STALL_MS));
  }

  check(executions: Iterable<Watched>, now = performance.now(), limitMs = STALL_MS): void {
    if (!lastAbandoned) return;
    for (const { claim, stalledSince = now } of executions) {
      if (now - stalledSince < limitMs || now - (this.#reportedAt.get(claim.type) ?? -Infinity) < REPEAT_MS) continue;
      this.#reportedAt.set(claim.type, now);
      this.log(
        `task ${claim.taskId} ("${claim.type}") may be stuck: for ${Math.round((now - stalledSince) / 1_000)} s it has awaited ` +
          "something other than a durable call. A limiter or mutex around a durable call is never released if its " +
          `run ends or suspends during that call, as task ${lastAbandoned} did. Restart the worker, and move the limiter ` +
          'inside the step: ctx.step("name", (input) => limit(() => work(input)), input)',
      );
    }
  }
}
