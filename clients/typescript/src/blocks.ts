/**
 * The blocks of `ctx.lock` in one execution: which of them hold their locks, and when they release them.
 *
 * The request for a lock is a durable call, but its release is not. One rule covers a replay instead:
 * no new call runs inside a block that does not hold its lock, whether it was lost or already released.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { PermanentError, hasReason } from "./errors.js";
import { SEPARATOR } from "./history.js";
import type { Entry, Journal } from "./journal.js";
import * as pb from "./protocol.js";
import type { Sessions } from "./session.js";

const LOCK_SIGNAL = "$lock:";
const UNLOCKED = `${SEPARATOR}unlocked;`;

/** One call of `ctx.lock`. */
export interface Block {
  name: string;
  /** The ID of its request. */
  id: string;
  /** The name of its signal, which contains the cluster's number for it. Empty until the request is answered. */
  signal: string;
  state: "waiting" | "entered" | "ended" | "failed";
  /** The steps and effects that were called inside it. */
  calls: { outcome?: unknown }[];
}

/** What a request records. `answer` is the JSON text of `Locks/Enter`, whose token a number could round. */
export interface Requested {
  signal: string;
  answer: string;
}

// As with retry policies, the scopes of scope.ts cannot hold this, because all branches share the scope of a turn.
const enclosing = new AsyncLocalStorage<Block[]>();

export class Blocks {
  /** The tokens of the blocks that hold their locks, by signal. It is 0 while a block waits. */
  readonly #tokens = new Map<string, bigint>();
  /** The requests of earlier executions that have no release, and that the handler has not reached. */
  readonly #unvisited = new Map<string, Entry>();
  readonly #released = new Set<string>();
  /** The blocks of this execution, until they are released. */
  readonly #open = new Set<Block>();
  #releasing = 0;

  constructor(
    private readonly sessions: Sessions,
    private readonly journal: Journal,
    private readonly onEnd: () => void,
  ) {}

  get isReleasing(): boolean {
    return this.#releasing > 0;
  }

  /** Whether the handler has entered a block that is not released yet. */
  get holdsLock(): boolean {
    return [...this.#open].some((block) => block.state !== "waiting" && !this.isReleased(block));
  }

  load({ handover }: pb.ClaimedTask, entries: Entry[]): void {
    for (const { block, fencingToken } of handover?.locks ?? []) this.#tokens.set(LOCK_SIGNAL + block, fencingToken);
    for (const entry of entries) {
      if (entry.state !== pb.JournalState.STEP) continue;
      if (entry.signal.startsWith(LOCK_SIGNAL)) this.#unvisited.set(entry.signal, entry);
      else if (entry.detail.startsWith('{"unlock":')) {
        const signal = LOCK_SIGNAL + entry.detail.replace(/\D/g, "");
        this.#released.add(signal);
        this.#unvisited.delete(signal);
      }
    }
  }

  begin(name: string, id: string): Block {
    const block: Block = { name, id, signal: "", state: "waiting", calls: [] };
    this.#open.add(block);
    return block;
  }

  /**
   * Requests the lock. An earlier request is used again if the cluster still has its block, as after
   * a crash before the answer was recorded. Otherwise the run would wait for itself.
   */
  async request({ name, id }: Block, shared: boolean, waitMs: bigint | undefined): Promise<Requested> {
    const prefix = `${id}${shared ? " (shared)" : ""}${SEPARATOR}`;
    for (const [signal, { key, outcome }] of this.#unvisited) {
      if (!key.startsWith(prefix)) continue;
      this.#unvisited.delete(signal);
      if (this.#tokens.has(signal)) return { signal, answer: outcome.toString() };
      this.#exit(signal, name);
    }
    const { lease } = this.journal;
    const call = { ...lease, key: `${prefix};${lease.fencingToken};step;0;1;;;;;` };
    try {
      const { recorded } = await this.sessions.write(pb.Locks.method.enter, { call, name, shared, waitMs });
      const { signal, outcome } = recorded as pb.JournalEntry;
      this.#tokens.set(signal, 0n);
      return { signal, answer: pb.bufferOf(outcome).toString() };
    } catch (error) {
      if (!hasReason(error, "INVALID_ARGUMENT", "TOO_LARGE")) throw error;
      throw new PermanentError(`lock "${name}" cannot be requested: ${error.message}`);
    }
  }

  requested(block: Block, signal: string): void {
    block.signal = signal;
    this.#unvisited.delete(signal);
  }

  /** Calls `body` inside a block, with its token. A claim may have renewed the one that the journal has. */
  async enter<T>(block: Block, recorded: bigint, body: (token: bigint) => T): Promise<Awaited<T>> {
    const renewed = this.#tokens.get(block.signal) ?? 0n;
    block.state = "entered";
    try {
      const value = await enclosing.run([...this.around(), block], body, renewed > recorded ? renewed : recorded);
      this.end(block, "ended");
      return value;
    } catch (error) {
      this.end(block, "failed");
      throw error;
    }
  }

  end(block: Block, state: "ended" | "failed"): void {
    block.state = state;
    if (!block.signal || this.isReleased(block)) this.#open.delete(block);
    this.onEnd();
  }

  /** Returns the blocks that the calling code is inside. Through a shared connection, it can inherit another task's. */
  around(): Block[] {
    if (!this.#open.size) return [];
    return (enclosing.getStore() ?? []).filter((block) => block.state === "entered" && this.#open.has(block));
  }

  /** Returns the cluster's numbers for those blocks. */
  numbersAround(): bigint[] {
    return this.around().map((block) => BigInt(block.signal.slice(LOCK_SIGNAL.length)));
  }

  isReleased(block: Block): boolean {
    return this.#released.has(block.signal);
  }

  /**
   * Returns a block without its lock, because of which a call inside `blocks` must not start. A lost
   * lock stops every branch, since a library's queue can hide that a call is inside its block.
   */
  obstacle(blocks: Block[], isAction: boolean): Block | undefined {
    const lost = [...this.#open].filter((block) => block.state === "entered" && !this.isReleased(block));
    const own = blocks.filter((block) => isAction || block.state === "entered");
    return [...own, ...lost].find((block) => !this.#tokens.has(block.signal));
  }

  /**
   * Releases the locks of the blocks that have ended, once their steps have too. Returns whether there were any.
   *
   * A block that has thrown keeps its lock for the task's next attempt. It is released with "caught", or with
   * "awaited" if another branch waits for it. "all" adds the blocks that the code no longer has.
   */
  release(extent: "ended" | "awaited" | "caught" | "all"): boolean {
    const isAwaited = (name: string) => [...this.#open].some((one) => one.state === "waiting" && one.name === name);
    for (const block of this.#open) {
      const { state, name, signal, calls } = block;
      const isCaught = state === "failed" && extent !== "ended" && (extent !== "awaited" || isAwaited(name));
      if (!(state === "ended" || isCaught) || calls.some((call) => !call.outcome)) continue;
      this.#open.delete(block);
      this.#exit(signal, name);
    }
    if (extent === "all") {
      for (const signal of this.#unvisited.keys()) this.#exit(signal, "a removed block");
      this.#unvisited.clear();
    }
    return this.isReleasing;
  }

  #exit(signal: string, name: string): void {
    const block = signal.slice(LOCK_SIGNAL.length);
    const call = { ...this.journal.lease, key: `unlock ${name}${UNLOCKED}${block}` };
    this.#tokens.delete(signal);
    this.#released.add(signal);
    this.#releasing++;
    this.journal.command(async () => {
      await this.sessions.write(pb.Locks.method.exit, { call, block: BigInt(block) });
      this.#releasing--;
    });
  }
}
