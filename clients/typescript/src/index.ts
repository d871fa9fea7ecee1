import "./runtime.js";

export { Client } from "./client.js";
export type { Context, Task } from "./context.js";
export type { ClientOptions } from "./credentials.js";
export {
  ApprovalRejectedError,
  CoordError,
  DeadlockError,
  PermanentError,
  StepError,
  TaskFailedError,
  TimeoutError,
  UnknownOutcomeError,
} from "./errors.js";
export type { OutputEvent } from "./follow.js";
export type { Lock, LockGrant, LockOptions } from "./lock.js";
export type { RetryOptions } from "./retrying.js";
export type { PendingApproval, Run } from "./run.js";
export type { TaskOptions } from "./submission.js";
export { task } from "./task.js";
export { Worker, type WorkerOptions } from "./worker.js";
