/** A caller's handle on a task. */

import { randomUUID } from "node:crypto";
import { TimeoutError, hasReason } from "./errors.js";
import { type OutputEvent, follow } from "./follow.js";
import { resultOf } from "./outcome.js";
import * as pb from "./protocol.js";
import type { Sessions } from "./session.js";
import { checkOptions, duration, fromJson, toJson } from "./values.js";

const POLL_MS = 10_000;

/** A call of `ctx.approve` that waits for a decision. `summary` is the beginning of its content. */
export interface PendingApproval {
  name: string;
  requestId: bigint;
  summary: string;
}

/** If a later submit replaces a debounced task, all methods but `approvals` and `decide` reach its successor. */
export class Run<Out = unknown> {
  readonly id: string;
  readonly #sessions: Sessions;

  /** @internal */
  constructor(sessions: Sessions, id: string) {
    this.#sessions = sessions;
    this.id = id;
  }

  /** Waits for the result. Throws `TaskFailedError`, or `TimeoutError` while the task continues. */
  async result({ timeoutMs }: { timeoutMs?: number } = {}): Promise<Out> {
    const deadline = timeoutMs === undefined ? Infinity : performance.now() + duration(timeoutMs, "timeoutMs");
    do {
      const waitMs = duration(Math.min(POLL_MS, deadline - performance.now()), "timeoutMs");
      const result = await resultOf(this.#sessions.transport, this.id, waitMs);
      if (result) return fromJson(result, `the result of task ${this.id}`) as Out;
    } while (performance.now() < deadline);
    throw new TimeoutError(`task ${this.id} has not finished in time: \`coord task explain ${this.id}\` shows why`);
  }

  /** Sends a signal, which is kept until the task waits for it. A repeated `id` is ignored. */
  async signal(name: string, value?: unknown, options: { id?: string } = {}): Promise<void> {
    checkOptions(options, ["id"]);
    const { id = randomUUID() } = options;
    const request = { taskId: this.id, name, value: toJson(value, `the value of signal "${name}"`), signalId: id };
    await this.#sessions.write(pb.Waits.method.signal, { ...request, followReplaced: true });
  }

  /** Returns the task's pending requests for approval, newest first. */
  async approvals(): Promise<PendingApproval[]> {
    const found: PendingApproval[] = [];
    let next = { nextRevision: 0n, nextEntry: 0n };
    do {
      const page = await this.#sessions.transport.call(pb.Waits.method.listApprovals, { taskId: this.id, ...next });
      found.push(...page.pending.map(({ name, requestId, summary }) => ({ name, requestId, summary })));
      next = { nextRevision: page.nextRevision, nextEntry: page.nextEntry };
    } while (next.nextRevision);
    return found;
  }

  /** Decides a pending approval. From the second request of a name on, it needs the `requestId` that the person saw. */
  async decide(
    name: string,
    decision: { approved: boolean; by?: string; reason?: string; requestId?: bigint },
  ): Promise<void> {
    if (typeof decision.approved !== "boolean") throw new TypeError("`approved` must be true or false");
    await this.#sessions.write(pb.Waits.method.decideApproval, {
      ...decision,
      taskId: this.id,
      name,
      approve: decision.approved,
    });
  }

  async cancel(reason = ""): Promise<void> {
    await this.#sessions.write(pb.Tasks.method.cancel, { taskId: this.id, reason, followReplaced: true });
  }

  /** Lets the running steps of the task and its descendants finish, and starts nothing new until `resume`. */
  async pause(): Promise<void> {
    for (let taskId = this.id; ;) {
      try {
        await this.#sessions.write(pb.Tasks.method.pause, { taskId });
        return;
      } catch (error) {
        taskId = hasReason(error, "TASK_FINISHED") ? await this.#successorOf(taskId) : "";
        if (!taskId) throw error;
      }
    }
  }

  async resume(): Promise<void> {
    for (let taskId = this.id; taskId;) {
      const { state } = await this.#sessions.write(pb.Tasks.method.pause, { taskId, resume: true });
      taskId = state === pb.TaskState.CANCELLED ? await this.#successorOf(taskId) : "";
    }
  }

  /** Returns the ID of the task that has replaced a debounced one, or "" if none is visible. */
  async #successorOf(taskId: string): Promise<string> {
    try {
      const request = { taskIds: [taskId], omitPayload: true, acceptPointers: true };
      return (await this.#sessions.transport.call(pb.Tasks.method.wait, request)).tasks[0]?.mergedInto ?? "";
    } catch (error) {
      if (hasReason(error, "PERMISSION_DENIED")) return "";
      throw error;
    }
  }

  /** Yields what the handler emits, until the task has finished in any way. */
  stream(): AsyncGenerator<OutputEvent, void> {
    return follow(this.#sessions.transport, this.id);
  }
}
