/** A session numbers its requests, so that the cluster applies each of them once. */

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { CoordError, hasReason } from "./errors.js";
import * as pb from "./protocol.js";
import { within } from "./scope.js";
import { type CallOptions, type Transport, isRetryable } from "./transport.js";
import { uint64 } from "./values.js";

export const PROCESS_NAME = `${hostname()}:${process.pid}`;
const CLOSE_TIMEOUT_MS = 2_000;
const CLOSE_AGAIN_MS = 500;
type Settings = { ttlMs: number; kind?: string; name?: string; queues?: string[]; slots?: number };

export class Session {
  hasEnded = false;
  readonly #unanswered = new Set<bigint>(); // in ascending order
  readonly #timer: NodeJS.Timeout;
  #lastSequence = 0n;
  #closing: Promise<void> | undefined;

  private constructor(
    readonly transport: Transport,
    readonly id: bigint,
    ttlMs: number,
  ) {
    const renew = () => {
      transport
        .call(pb.Sessions.method.keepAlive, { sessionId: id }, { timeoutMs: ttlMs / 3 })
        .catch((error: unknown) => this.#note(error));
    };
    this.#timer = within(undefined, () => setInterval(renew, ttlMs / 3).unref());
  }

  static async open(transport: Transport, settings: Settings): Promise<Session> {
    const request = {
      kind: "client",
      name: PROCESS_NAME,
      nonce: randomBytes(16),
      ...settings,
      ttlMs: uint64(settings.ttlMs, "ttlMs"),
    };
    return new Session(transport, (await transport.call(pb.Sessions.method.open, request)).sessionId, settings.ttlMs);
  }

  async write<Q extends pb.Message, R extends pb.Message>(
    method: pb.Method<Q, R>,
    request: pb.Init<Q>,
    options: CallOptions = {},
  ): Promise<pb.Decoded<R>> {
    const sequence = ++this.#lastSequence;
    const [ackedBelow = sequence] = this.#unanswered.add(sequence);
    try {
      if (method.input.field.header) {
        return await this.transport.call(
          method,
          { ...request, header: { sessionId: this.id, sequence, ackedBelow } },
          options,
        );
      }
      // The messages of the etcd API have no header.
      const metadata = {
        "coord-session": `${this.id}`,
        "coord-sequence": `${sequence}`,
        "coord-acked-below": `${ackedBelow}`,
      };
      return await this.transport.call(method, request, { ...options, metadata });
    } catch (error) {
      this.#note(error);
      throw error;
    } finally {
      this.#unanswered.delete(sequence);
    }
  }

  /**
   * Never fails. A session does not expire while the cluster is down, so a close without an answer is repeated in the
   * background, until it has one or the transport is closed.
   */
  close(): Promise<void> {
    this.hasEnded = true;
    clearInterval(this.#timer);
    return (this.#closing ??= this.#tryToClose(CLOSE_TIMEOUT_MS));
  }

  async #tryToClose(timeoutMs: number): Promise<void> {
    try {
      await this.transport.call(pb.Sessions.method.close, { sessionId: this.id }, { timeoutMs });
    } catch (error) {
      if (!isRetryable(error) && !hasReason(error, "INTERNAL")) return;
      // Single attempts, so that the process can exit between them.
      within(undefined, () => setTimeout(() => void this.#tryToClose(0), CLOSE_AGAIN_MS).unref());
    }
  }

  #note(error: unknown): void {
    if (!hasReason(error, "SESSION_NOT_FOUND", "CLOSED")) return;
    this.hasEnded = true;
    clearInterval(this.#timer);
  }
}

/** Opens a session when it is first needed, and another one after that has ended. */
export class Sessions {
  #current: Session | undefined;
  #opening: Promise<Session> | undefined;

  /**
   * With `isRepeatable`, the journal or a fencing token makes it safe to apply any request twice.
   * Such a request also waits while a quota is exhausted.
   */
  constructor(
    readonly transport: Transport,
    private readonly settings: Settings,
    private readonly isRepeatable = false,
  ) {}

  async current(): Promise<Session> {
    if (this.#current && !this.#current.hasEnded) return this.#current;
    this.#opening ??= Session.open(this.transport, this.settings).finally(() => (this.#opening = undefined));
    return (this.#current = await this.#opening);
  }

  async write<Q extends pb.Message, R extends pb.Message>(
    method: pb.Method<Q, R>,
    request: pb.Init<Q>,
  ): Promise<pb.Decoded<R>> {
    for (;;) {
      try {
        return await (await this.current()).write(method, request);
      } catch (error) {
        if (this.isRepeatable && hasReason(error, "QUOTA_EXCEEDED")) {
          await sleep(1_000);
          continue;
        }
        if (!hasReason(error, "SESSION_NOT_FOUND")) throw error;
        if (error.definite || this.isRepeatable) continue;
        throw new CoordError("OUTCOME_UNKNOWN", "the session expired before the request was answered", {}, false);
      }
    }
  }

  async close(): Promise<void> {
    await this.#current?.close();
  }
}
