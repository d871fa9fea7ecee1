/**
 * Tracks which execution and which step the running code belongs to.
 *
 * This works like `AsyncLocalStorage`, with one addition: whatever a handler starts while it reacts
 * to an outcome inherits that outcome as its *cause*, even after an `await`.
 */

import { AsyncResource, createHook, executionAsyncResource } from "node:async_hooks";

export interface Owner {
  readonly claim: { readonly isSpared: boolean };
  /** Set while the handler reacts to its start or to an outcome. */
  readonly turn: Scope | undefined;
  readonly abortSignal: AbortSignal;
  /** The handler's `Context`. */
  readonly context?: object;
  /** The timers that the handler has started outside its steps. */
  readonly timers: Set<NodeJS.Timeout>;
  /** How many requests to the cluster the handler awaits outside its steps. */
  requests: number;
  /** When the last of them ended, by `performance.now()`. */
  answeredAt: number;
  /** The rejections that the handler has not handled so far. */
  readonly rejections: Map<object, unknown>;
  /** The locks from `client.lock` that it holds, each with the step that has acquired it. */
  readonly sessionLocks: Map<{ name: string }, Scope["step"]>;
  /** Set once the handler can no longer affect the task. */
  readonly isOver: boolean;
}

export interface Scope {
  owner: Owner;
  cause: string;
  /** Set inside the function of a step or effect. It is starting until its first `await`. */
  step?: { id: string; isStarting: boolean; isRunning: boolean; hasReadKey: boolean; abortSignal?: AbortSignal };
}

const SCOPE = Symbol("coord.scope");
type Tagged = { [SCOPE]?: Scope | undefined };

export function scopeOf(resource: object): Scope | undefined {
  return (resource as Tagged)[SCOPE];
}

export function currentScope(): Scope | undefined {
  const scope = scopeOf(executionAsyncResource());
  return !scope || scope.step ? scope : (scope.owner.turn ?? scope);
}

export const tracking = createHook({
  init(_id, type, _trigger, resource) {
    const scope = currentScope();
    if (!scope) return;
    (resource as Tagged)[SCOPE] = scope;
    if (type === "Timeout" && !scope.step && !scope.owner.isOver) scope.owner.timers.add(resource as NodeJS.Timeout);
  },
});

/** Calls a function in a scope, or outside all scopes. */
export function within<T>(scope: Scope | undefined, action: () => T): T {
  const resource = new AsyncResource("coord");
  (resource as Tagged)[SCOPE] = scope;
  return resource.runInAsyncScope(action);
}

/** Keeps the calling handler from being suspended during a request, whose reply could not resume it. */
export function staysAwake<T>(request: Promise<T>): Promise<T> {
  const scope = currentScope();
  if (!scope || scope.step) return request;
  scope.owner.requests++;
  return request.finally(() => {
    scope.owner.requests--;
    scope.owner.answeredAt = performance.now();
  });
}

/** Returns whether a handler waits for a timer of its own, which a suspension would lose. */
export function hasTimer({ timers }: Owner): boolean {
  for (const timer of timers) {
    // Node.js has no public way to ask whether a timer is still pending.
    if ((timer as { _destroyed?: boolean })._destroyed !== false) timers.delete(timer);
    else if (timer.hasRef()) return true;
  }
  return false;
}
