/** The errors that the SDK throws. */

import { inspect } from "node:util";

/** The cluster rejected a request, or could not be reached. */
export class CoordError extends Error {
  override name = "CoordError";

  constructor(
    /** A name from proto/coord/v1/errors.proto without its prefix, or `UNREACHABLE`. */
    readonly reason: string,
    message: string,
    readonly metadata: Readonly<Record<string, string>> = {},
    /** False if the request may have taken effect. */
    readonly definite = true,
  ) {
    super(message);
  }
}

/** Throw this in a handler or a step to fail the task without further attempts. */
export class PermanentError extends Error {
  override name = "PermanentError";
}

/** An earlier attempt began an effect and recorded no outcome, so it may or may not have happened. */
export class UnknownOutcomeError extends PermanentError {
  override name = "UnknownOutcomeError";
}

/** A person has rejected an approval. Unless the handler catches it, the task fails without further attempts. */
export class ApprovalRejectedError extends PermanentError {
  override name = "ApprovalRejectedError";

  constructor(
    approval: string,
    readonly by: string,
    readonly reason: string,
  ) {
    super(`approval "${approval}" was rejected${by && ` by ${by}`}${reason && `: ${reason}`}`);
  }
}

/** The function of a step or effect threw. The first run and every replay get the same error. */
export class StepError extends Error {
  override name = "StepError";

  constructor(
    message: string,
    /** The class name of the original error. */
    readonly type: string,
    /** Its own properties that are strings, numbers or booleans, such as `code` and `status`. */
    readonly details: Readonly<Record<string, string | number | boolean>>,
  ) {
    super(message);
  }
}

/** A task is dead or was cancelled. */
export class TaskFailedError extends Error {
  override name = "TaskFailedError";

  constructor(
    readonly taskId: string,
    readonly state: "dead" | "cancelled",
    readonly lastError: string,
  ) {
    super(`task ${taskId} is ${state}: ${lastError}`);
  }
}

/** A wait for a signal, an approval, a result or a lock timed out. */
export class TimeoutError extends Error {
  override name = "TimeoutError";
}

export function hasReason(error: unknown, ...reasons: string[]): error is CoordError {
  return error instanceof CoordError && reasons.includes(error.reason);
}

export function isLeaseLost(error: unknown): error is CoordError {
  return hasReason(error, "STALE_FENCING_TOKEN", "TASK_NOT_CLAIMED", "TASK_NOT_FOUND", "TASK_FINISHED");
}

// Four bytes a character still fit into the cluster's limit for the error of a task.
const MAX_TEXT = 4_000;

/** Returns `Type: message`, followed by the stack trace if there is one. */
export function describe(error: unknown): string {
  const { types, message, stack } = failureOf(error);
  return `${types[0]}: ${message}${stack}`.slice(0, MAX_TEXT);
}

/** An error as the journal stores it. The dashboard reads `types` and `message`. */
export interface Failure {
  types: [string, ...string[]];
  message: string;
  stack: string;
  details: Record<string, string | number | boolean>;
}

const REBUILT = [UnknownOutcomeError, PermanentError, TaskFailedError];

export function failureOf(error: unknown): Failure {
  if (!(error instanceof Error)) {
    const message = typeof error === "string" ? error : inspect(error);
    return { types: ["Error"], message: message.slice(0, MAX_TEXT), stack: "", details: {} };
  }
  const details: Failure["details"] = {};
  for (const [name, value] of Object.entries(error).slice(0, 32) as [string, unknown][]) {
    if (typeof value === "string" && name !== "name") details[name] = value.slice(0, MAX_TEXT);
    else if (typeof value === "boolean" || Number.isFinite(value)) details[name] = value as boolean | number;
  }
  const own = error instanceof StepError ? error.type : error.name === "Error" ? error.constructor.name : error.name;
  // Bundlers rename classes, so those that are rebuilt are stored by their position.
  const rebuilt = REBUILT.findIndex((type) => error instanceof type);
  const { message, stack } = error as { message: unknown; stack: unknown };
  return {
    types: rebuilt < 0 ? [own] : [own, `coord:${rebuilt}`],
    message: String(message).slice(0, MAX_TEXT),
    stack: (/\n +at [^]*/.exec(String(stack))?.[0] ?? "").slice(0, MAX_TEXT),
    details,
  };
}

export function errorOf({ types, message, stack, details }: Failure): Error {
  let error: Error;
  if (types[1] === "coord:0") error = new UnknownOutcomeError(message);
  else if (types[1] === "coord:1") error = new PermanentError(message);
  else if (types[1] === "coord:2") {
    error = new TaskFailedError(String(details.taskId), details.state as "dead", String(details.lastError));
  } else error = new StepError(message, types[0], details);
  error.stack = `${error.name}: ${message}${stack}`;
  return error;
}
