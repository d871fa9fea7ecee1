/** Reads how a task has ended: from the cluster's state, or from the run history once it is purged. */

import { download } from "./blobs.js";
import { CoordError, TaskFailedError, hasReason } from "./errors.js";
import * as pb from "./protocol.js";
import { type Transport, isRetryable } from "./transport.js";

const TOO_LARGE = Buffer.from('"(too large to show)"'); // what the history has in place of a result that it has not kept

/** Returns a task's result, or undefined if it has not finished within `waitMs`. */
export async function resultOf(transport: Transport, taskId: string, waitMs: number): Promise<Buffer | undefined> {
  const request = { waitMs: BigInt(waitMs), omitPayload: true, acceptPointers: true, followReplaced: true };
  // The ID changes if a later submit has replaced a debounced task.
  for (let id = taskId; ;) {
    const [task] = (await transport.call(pb.Tasks.method.wait, { ...request, taskIds: [id] }, { waitMs })).tasks;
    if (!task) {
      const { run, result, mergedInto } = await purged(transport, id);
      if (run.state === "completed") return download(transport, result, { taskId: id });
      if (!mergedInto) throw new TaskFailedError(taskId, run.state as "dead" | "cancelled", run.error);
      id = mergedInto;
    } else if (task.state === pb.TaskState.CANCELLED) {
      id = await purgedSuccessor(transport, task.mergedInto || id, task);
      if (!id) throw new TaskFailedError(taskId, "cancelled", task.lastError);
    } else if (task.state === pb.TaskState.DEAD) throw new TaskFailedError(taskId, "dead", task.lastError);
    else return task.state === pb.TaskState.COMPLETED ? download(transport, task.result, { taskId: id }) : undefined;
  }
}

/** Returns the ID of the task that has this idempotency key and type, or "". */
export async function findTask(transport: Transport, type: string, queue: string, key: string): Promise<string> {
  const found = await transport.call(pb.Tasks.method.find, { queue, idempotencyKey: key });
  const actual = found.taskId && (found.type || (await ifRecorded(transport, found.taskId))?.run?.type);
  return !actual || actual === type ? found.taskId : "";
}

/** Returns a run only if the history is certain to have its whole and final outcome. */
async function purged(transport: Transport, taskId: string) {
  const missing = (why: string) => {
    const message = `task ${taskId} does not exist, or its retention has ended: ${why}. To keep results longer, set retentionMs`;
    return new CoordError("TASK_NOT_FOUND", message, { task_id: taskId });
  };
  const fail = (error: unknown) => {
    throw isUnreadable(error) ? missing(`the run history cannot supply it (${error.message})`) : error;
  };
  const { run, result, mergedInto } = await recorded(transport, taskId).catch(fail);
  if (!run) throw missing("the run history does not have it");
  if (TOO_LARGE.equals(result)) throw missing("it has completed, but its result was too large for the run history");
  if (run.state !== "completed" && !mergedInto) {
    // An operator may have retried the task while the history was not recording.
    const { enabled, excludedQueues, gaps } = await transport.call(pb.History.method.status, {}).catch(fail);
    if (!enabled || excludedQueues.includes(run.queue) || gaps.some((gap) => gap.toUnixMs >= run.finishedUnixMs)) {
      throw missing(
        `the run history lists it as ${run.state}, but may lack a later retry (see \`coord history status\`)`,
      );
    }
  }
  return { run, result, mergedInto };
}

/** The cluster keeps a replaced task longer than its completed successor, but names only successors that it has. */
async function purgedSuccessor(transport: Transport, taskId: string, task: pb.TaskInfo): Promise<string> {
  if (task.attempt || !task.spec?.debounceMs) return "";
  const found = await ifRecorded(transport, taskId);
  return found?.run?.finishedUnixMs === task.finishedUnixMs ? found.mergedInto : "";
}

function ifRecorded(transport: Transport, taskId: string) {
  return recorded(transport, taskId).catch((error: unknown) => {
    if (!isUnreadable(error)) throw error;
  });
}

function recorded(transport: Transport, taskId: string): Promise<pb.Decoded<typeof pb.History.method.get.output>> {
  return transport.call(pb.History.method.get, { taskId, outcomeOnly: true, acceptPointers: true });
}

/** An outage says nothing about the run, so its error is passed on unchanged. */
function isUnreadable(error: unknown): error is CoordError {
  return !isRetryable(error) && !hasReason(error, "UNAUTHENTICATED", "CLOSED") && error instanceof CoordError;
}
