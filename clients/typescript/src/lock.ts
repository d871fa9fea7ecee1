/** A fenced lock. Each has a session of its own, so closing that always frees the lock. */

import { CoordError, TimeoutError } from "./errors.js";
import * as pb from "./protocol.js";
/** @internal */
import type { Owner } from "./scope.js";
import { currentScope, within } from "./scope.js";
import { PROCESS_NAME, Session } from "./session.js";
/** @internal */
import type { Transport } from "./transport.js";
import { duration } from "./values.js";

export interface Lock {
  readonly name: string;
  /** Greater than that of every earlier holder. Pass it to the resource that the lock protects. */
  readonly fencingToken: bigint;
  /** Fires when the lock is released, is lost, or can no longer be confirmed. */
  readonly abortSignal: AbortSignal;
  /** Rejects with `LOCK_NOT_HELD` if the lock was lost, unless your code has read `abortSignal`. */
  release(): Promise<void>;
}

/**
 * A lock, with the SDK's own means to watch and end it.
 * @internal
 */
export interface Held {
  readonly lock: Lock;
  readonly signal: AbortSignal;
  end(): Promise<void>;
}

/** The lock of a run, inside a block of `ctx.lock`. */
export interface LockGrant {
  readonly name: string;
  readonly shared: boolean;
  /** Read it inside a step. It increases with every grant of the lock, and whenever a worker continues the run. */
  readonly fencingToken: bigint;
}

export interface LockOptions {
  /** Share the lock with other such holders, as readers do. */
  shared?: boolean;
  /** How long to wait for the lock. 0 does not wait. Default: indefinitely. */
  waitMs?: number;
}

const MAX_WAIT_MS = 60_000;
const CONFIRM_TIMEOUT_MS = 500;
const warned = new Set<string>(); // task names

/**
 * Warns, once for each task name, if a handler makes a durable call while it holds such a lock.
 * @internal
 */
export function warnOfSessionLock(
  { sessionLocks }: Owner,
  { taskId, type }: pb.ClaimedTask,
  call: string,
  log: (message: string) => void,
): void {
  const [lock] = [...sessionLocks].find(([, step]) => !step?.isRunning) ?? [];
  if (!lock || warned.has(type)) return;
  warned.add(type);
  log(
    `task ${taskId} ("${type}") holds lock "${lock.name}" from client.lock around ${call}. That lock belongs to a ` +
      "session, so a replay reuses outcomes from before another holder had it. Use ctx.lock, which belongs to the " +
      "run, or acquire and release the lock within one step",
  );
}

/**
 * The sessions in which a client waits for locks. It closes them when it is closed.
 * @internal
 */
export interface Waiters {
  readonly sessions: Set<Session>;
  isClosed: boolean;
}

/** @internal */
export async function acquire(
  transport: Transport,
  waiters: Waiters,
  name: string,
  waitMs: number,
  ttlMs: number,
): Promise<Held> {
  const scope = currentScope();
  const deadline = performance.now() + waitMs;
  const session = await Session.open(transport, { ttlMs });
  const checkOpen = () => {
    if (waiters.isClosed) throw new CoordError("CLOSED", "the client is closed");
  };
  waiters.sessions.add(session);
  try {
    checkOpen();
    do {
      const pollMs = duration(Math.min(MAX_WAIT_MS, deadline - performance.now()), "waitMs");
      const { acquired, fencingToken } = await session.write(
        pb.Locks.method.acquire,
        { name, holder: PROCESS_NAME, waitMs: BigInt(pollMs) },
        { waitMs: pollMs },
      );
      checkOpen();
      if (!acquired) continue;
      const held = within(undefined, () => hold(session, name, fencingToken, ttlMs, !!scope?.owner.claim.isSpared));
      const { lock, signal } = held;
      scope?.owner.sessionLocks.set(lock, scope.step);
      signal.addEventListener("abort", () => scope?.owner.sessionLocks.delete(lock));
      if (scope && !scope.step) {
        // A handler that is suspended or has lost its task never reaches its `finally`.
        if (scope.owner.isOver) await held.end();
        else scope.owner.abortSignal.addEventListener("abort", () => void held.end(), { signal });
      }
      return held;
    } while (performance.now() < deadline);
    throw new TimeoutError(`lock "${name}" was not free within ${waitMs} ms`);
  } catch (error) {
    await session.close();
    checkOpen();
    throw error;
  } finally {
    waiters.sessions.delete(session);
  }
}

function hold(session: Session, name: string, fencingToken: bigint, ttlMs: number, isSpared: boolean): Held {
  const controller = new AbortController();
  let [isLost, isWatched] = [false, isSpared];
  const end = (why = "") => {
    isLost ||= !!why && !controller.signal.aborted;
    clearInterval(checks);
    clearTimeout(expiry);
    controller.abort(new CoordError("LOCK_NOT_HELD", `lock "${name}" ${why || "was released"}`));
    return session.close();
  };
  const expireIn = (ms: number) => setTimeout(() => void end("could not be renewed in time"), ms).unref();
  const check = async () => {
    const sent = performance.now();
    await session.transport.call(pb.Sessions.method.keepAlive, { sessionId: session.id }, { timeoutMs: ttlMs / 4 });
    const { lock } = await session.transport.call(pb.Locks.method.get, { name }, { timeoutMs: ttlMs / 4 });
    if (controller.signal.aborted) return;
    clearTimeout(expiry);
    if (lock?.fencingToken === fencingToken) expiry = expireIn(sent + ttlMs - performance.now());
    else await end("was lost");
  };
  // The session was last renewed up to a third of its TTL ago.
  let expiry = expireIn((2 * ttlMs) / 3);
  const checks = setInterval(
    () => void check().catch(() => (session.hasEnded ? end("was lost") : undefined)),
    ttlMs / 4,
  ).unref();
  const release = async () => {
    if (!isWatched && !controller.signal.aborted) {
      const reply = await session.transport
        .call(pb.Locks.method.get, { name }, { timeoutMs: CONFIRM_TIMEOUT_MS })
        .catch(() => undefined); // in an outage, the timer of the TTL decides
      if (reply && reply.lock?.fencingToken !== fencingToken) await end("was lost");
    }
    await end();
    if (!isLost || isWatched) return;
    throw new CoordError(
      "LOCK_NOT_HELD",
      `lock "${name}" was lost before its release, so another holder may have run at the same time. Pass the lock ` +
        "as the fence of your writes, and watch its abortSignal to handle a loss yourself",
    );
  };
  const lock = {
    name,
    fencingToken,
    release,
    get abortSignal() {
      isWatched = true;
      return controller.signal;
    },
  };
  return { lock, signal: controller.signal, end: () => end() };
}
