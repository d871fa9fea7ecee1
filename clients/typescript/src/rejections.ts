/** Keeps a handler's unhandled rejection from ending the process, and with it all other runs. */

import { describe } from "./errors.js";
import { scopeOf, tracking } from "./scope.js";

const loggers: ((message: string) => void)[] = []; // one for each running worker

function onUnhandled(reason: unknown, promise: Promise<unknown>): void {
  const owner = scopeOf(promise)?.owner;
  if (!owner) {
    if (process.listenerCount("unhandledRejection") === 1) throw reason; // as Node.js would
  } else if (!owner.isOver) owner.rejections.set(promise, reason);
  else if (!(reason instanceof Error && reason.name === "AbortError")) {
    loggers[0]?.(`a handler that has ended left an unhandled rejection: ${describe(reason)}`);
  }
}

function onHandled(promise: Promise<unknown>): void {
  scopeOf(promise)?.owner.rejections.delete(promise);
}

/** Starts attributing promises to their handlers. Returns the function that ends it. */
export function watchRejections(log: (message: string) => void): () => void {
  if (loggers.push(log) === 1) {
    tracking.enable();
    process.on("unhandledRejection", onUnhandled).on("rejectionHandled", onHandled);
  }
  return () => {
    loggers.splice(loggers.indexOf(log), 1);
    if (loggers.length) return;
    tracking.disable();
    process.off("unhandledRejection", onUnhandled).off("rejectionHandled", onHandled);
  };
}
