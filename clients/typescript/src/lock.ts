/** A fenced lock. Each has a session of its own, so closing that always frees the lock. */

import { CoordError, TimeoutError } from "./errors.js";
import * as pb from "./protocol.js";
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
  release(): Promise<void>;
}

const MAX_WAIT_MS = 60_000;

/** @internal */
export async function acquire(transport: Transport, name: string, waitMs: number, ttlMs: number): Promise<Lock> {
  const scope = currentScope();
  const deadline = performance.now() + waitMs;
  const session = await Session.open(transport, { ttlMs });
  try {
    do {
      const pollMs = duration(Math.min(MAX_WAIT_MS, deadline - performance.now()), "waitMs");
      const { acquired, fencingToken } = await session.write(
        pb.Locks.method.acquire,
        { name, holder: PROCESS_NAME, waitMs: BigInt(pollMs) },
        { waitMs: pollMs },
      );
      if (!acquired) continue;
      const lock = within(undefined, () => hold(session, name, fencingToken, ttlMs));
      if (scope && !scope.step) {
        // A handler that is suspended or has lost its task never reaches its `finally`.
        if (scope.owner.isOver) await lock.release();
        else scope.owner.abortSignal.addEventListener("abort", () => void lock.release(), { signal: lock.abortSignal });
      }
      return lock;
    } while (performance.now() < deadline);
    throw new TimeoutError(`lock "${name}" was not free within ${waitMs} ms`);
  } catch (error) {
    await session.close();
    throw error;
  }
}

function hold(session: Session, name: string, fencingToken: bigint, ttlMs: number): Lock {
  const controller = new AbortController();
  const end = (why: string) => {
    clearInterval(checks);
    clearTimeout(expiry);
    controller.abort(new CoordError("LOCK_NOT_HELD", `lock "${name}" ${why}`));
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
  return { name, fencingToken, abortSignal: controller.signal, release: () => end("was released") };
}
