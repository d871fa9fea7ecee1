/** The errors that the SDK throws. */

import { inspect } from "node:util";
import { masked } from "./masking.js";

/** The cluster rejected a request, or could not be reached. */
export class CoordError extends Error {
  override name = "CoordError";

  constructor(
    /** A name from proto/coord/v1/errors.proto without its prefix, `UNREACHABLE` or `MIXED_CLUSTERS`. */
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

/** Runs wait for each other's locks. It is permanent, because a retry would keep the locks that the others need. */
export class DeadlockError extends PermanentError {
  override name = "DeadlockError";
}

/** The function of a step or effect threw. The first run and every replay get the same error, and the same `cause`. */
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
    super(`task ${taskId} is ${state}${lastError ? `: ${lastError}` : ""}`);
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
// The causes of an error share one journal entry with it.
const MAX_CAUSES = 6;
const MAX_CAUSE_TEXT = 400;

/** Returns `Type: message` with its causes, followed by the stack trace if there is one. */
export function describe(error: unknown): string {
  const failure = failureOf(error);
  return (summarize(failure) + failure.stack).slice(0, MAX_TEXT);
}

/** Returns `Type: message`, followed by the causes that the message does not already quote. */
export function summarize(failure: Failure): string {
  const title = `${failure.types[0]}: ${failure.message}`;
  let causes = "";
  for (const { types, message, details } of causesOf(failure)) {
    const text = message || String(details.code ?? "");
    const isQuoted = title.includes(text) || causes.includes(`: ${text})`);
    if (!isQuoted) causes += ` (caused by ${types[0]}: ${text})`;
  }
  return (title.slice(0, Math.max(MAX_CAUSE_TEXT, MAX_TEXT - causes.length)) + causes).slice(0, MAX_TEXT);
}

function causesOf({ cause, errors = [] }: Failure): Failure[] {
  return [...(cause ? [cause] : []), ...errors].flatMap((one) => [one, ...causesOf(one)]);
}

/** An error as the journal stores it. The dashboard reads `types` and `message`. */
export interface Failure {
  types: [string, ...string[]];
  message: string;
  stack: string;
  details: Record<string, string | number | boolean>;
  cause?: Failure;
  /** The members of an `AggregateError`. */
  errors?: Failure[];
}

const REBUILT = [UnknownOutcomeError, PermanentError, TaskFailedError];

/** `seen` holds the errors that are already included, which ends a cycle of causes. */
export function failureOf(error: unknown, seen = new Set<unknown>()): Failure {
  const isCause = seen.size > 0;
  const failure = withoutCauses(error, isCause);
  seen.add(error);
  if (!(error instanceof Error)) return failure;
  const include = (one: unknown) =>
    one === undefined || one === null || seen.has(one) || seen.size > MAX_CAUSES ? [] : [failureOf(one, seen)];
  const { errors } = error as { errors?: unknown };
  const [cause] = include(error.cause);
  if (cause) failure.cause = cause;
  if ((error instanceof AggregateError || error instanceof StepError) && Array.isArray(errors)) {
    failure.errors = errors.flatMap(include);
  }
  return failure;
}

function withoutCauses(error: unknown, isCause: boolean): Failure {
  const limit = isCause ? MAX_CAUSE_TEXT : MAX_TEXT;
  if (!(error instanceof Error)) {
    // A cause is often a response, whose nested request holds credentials.
    const message =
      typeof error === "string" ? error : inspect(error, isCause ? { depth: 0, breakLength: Infinity } : {});
    return { types: ["Error"], message: masked(message).slice(0, limit), stack: "", details: {} };
  }
  const details: Failure["details"] = {};
  for (const [name, value] of Object.entries(error).slice(0, 32) as [string, unknown][]) {
    if (typeof value === "string" && name !== "name") details[name] = masked(value).slice(0, limit);
    else if (typeof value === "boolean" || Number.isFinite(value)) details[name] = value as boolean | number;
  }
  const own = error instanceof StepError ? error.type : error.name === "Error" ? error.constructor.name : error.name;
  // Bundlers rename classes, so those that are rebuilt are stored by their position.
  const rebuilt = REBUILT.findIndex((type) => error instanceof type);
  const { message, stack } = error as { message: unknown; stack: unknown };
  return {
    types: rebuilt < 0 ? [own] : [own, `coord:${rebuilt}`],
    message: masked(String(message)).slice(0, limit),
    stack: (/\n +at [^]*/.exec(masked(String(stack)))?.[0] ?? "").slice(0, limit),
    details,
  };
}

export function errorOf({ types, message, stack, details, cause, errors }: Failure): Error {
  let error: Error;
  if (types[1] === "coord:0") error = new UnknownOutcomeError(message);
  else if (types[1] === "coord:1") error = new PermanentError(message);
  else if (types[1] === "coord:2") {
    error = new TaskFailedError(String(details.taskId), details.state as "dead", String(details.lastError));
  } else error = new StepError(message, types[0], details);
  error.stack = `${error.name}: ${message}${stack}`;
  // As in the built-in errors, these properties are not enumerable.
  const hidden = { writable: true, configurable: true };
  if (cause) Object.defineProperty(error, "cause", { ...hidden, value: errorOf(cause) });
  if (errors) Object.defineProperty(error, "errors", { ...hidden, value: errors.map(errorOf) });
  return error;
}
