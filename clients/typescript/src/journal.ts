/**
 * Reads and writes the journal of one execution.
 *
 * Only one write is in flight at a time, so entries are acknowledged in the order in which the
 * journal stores them, even if requests are retried.
 */

import { type Batcher, takeBatch } from "./batcher.js";
import { download } from "./blobs.js";
import { CoordError } from "./errors.js";
import * as pb from "./protocol.js";
import type { Sessions } from "./session.js";

export type Item = pb.Init<typeof pb.JournalItemSchema>;
export type Writes = Batcher<Item, pb.JournalResult>;

/** A journal entry, with the types that the replay computes with. */
export interface Entry extends Pick<pb.JournalEntry, "state" | "key" | "signal" | "detail" | "marks" | "fencingToken"> {
  number: number;
  writtenUnixMs: number;
  outcome: Buffer;
}

/** The keys of entries about children, and of those that are exempt from the journal's limit. */
const UNCOUNTED = /^(child |\$task:)|(observed;(failed;)?|fetch;)$/;

interface Write {
  items: Item[];
  bytes: number;
  onDone: () => void;
}

export class Journal {
  readonly lease: { taskId: string; fencingToken: bigint };
  /** The number of the last entry that was read. */
  length = 0;
  /** The signals that no wait has consumed, oldest first. */
  readonly unread: Entry[] = [];
  /** At least so many entries are not about children, and count toward the journal's limit. */
  otherEntries = 0;
  isBusy = false;
  readonly #writes: Write[] = [];
  readonly #commands: (() => Promise<void>)[] = [];

  constructor(
    { taskId, fencingToken }: pb.ClaimedTask,
    private readonly sessions: Sessions,
    private readonly batcher: Writes,
    private readonly listener: { onIdle(): void; onPause(): void; onError(error: unknown): void },
  ) {
    this.lease = { taskId, fencingToken };
  }

  /** Returns the entries of earlier executions, with their outcomes. */
  async load({ handover }: pb.ClaimedTask): Promise<Entry[]> {
    if (!handover?.journalLength) return [];
    const { journal, journalLength } = handover;
    const isWhole =
      journal.length === Number(journalLength) && journal.every((one) => one.outcome.length || !one.outcomeBytes);
    const entries = isWhole ? this.#learn(journal) : await this.read(false);
    for (const entry of entries) entry.outcome = await download(this.sessions.transport, entry.outcome, this.lease);
    this.otherEntries += entries.filter(({ key }) => !UNCOUNTED.test(key)).length;
    return entries;
  }

  /** Reads the entries that were added since the last read. */
  async read(omitOutcomes = true): Promise<Entry[]> {
    for (let entries: Entry[] = []; ;) {
      const request = {
        ...this.lease,
        afterNumber: BigInt(this.length),
        limit: 1_000,
        omitOutcomes,
        acceptPointers: true,
      };
      const page = await this.sessions.transport.call(pb.Journal.method.read, request);
      entries = entries.concat(this.#learn(page.entries));
      if (!page.more) return entries;
    }
  }

  /** Calls `onDone` once the items are stored. If they are rejected, the listener is told instead. */
  write(items: Item[], onDone: () => void): void {
    let bytes = 0;
    for (const item of items) {
      Object.assign(item, this.lease);
      const isNew = item.state === pb.JournalState.STEP || item.state === pb.JournalState.EFFECT_BEGUN;
      if (isNew && !UNCOUNTED.test(item.key ?? "")) this.otherEntries++;
      bytes += (item.outcome?.length ?? 0) + 512;
    }
    this.#writes.push({ items, bytes, onDone });
    void this.#drain();
  }

  /** Runs a request that adds an entry, while no other write is in flight. */
  command(action: () => Promise<void>): void {
    this.#commands.push(action);
    void this.#drain();
  }

  #learn(received: pb.JournalEntry[]): Entry[] {
    const entries = received.map(
      ({ number, state, key, signal, detail, marks, fencingToken, writtenUnixMs, outcome }) => ({
        number: Number(number),
        state,
        key,
        signal,
        detail,
        marks,
        fencingToken,
        writtenUnixMs: Number(writtenUnixMs),
        outcome: pb.bufferOf(outcome),
      }),
    );
    for (const entry of entries) {
      if (entry.state === pb.JournalState.SIGNAL) this.unread.push(entry);
      this.length = entry.number;
    }
    return entries;
  }

  async #drain(): Promise<void> {
    if (this.isBusy) return;
    this.isBusy = true;
    while (this.#commands.length || this.#writes.length) {
      try {
        await (this.#commands.shift()?.() ?? this.#send(takeBatch(this.#writes)));
      } catch (error) {
        this.listener.onError(error);
      }
    }
    this.isBusy = false;
    this.listener.onIdle();
  }

  async #send(writes: Write[]): Promise<void> {
    const bytes = writes.reduce((sum, write) => sum + write.bytes, 0);
    const results = await this.batcher.send(
      writes.flatMap((write) => write.items),
      bytes,
    );
    // The next heartbeat would report it too, but further steps could start before that.
    if (results.some((result) => result.paused)) this.listener.onPause();
    for (const { items, onDone } of writes) {
      let failure: Error | undefined;
      for (const { error, known } of results.splice(0, items.length)) {
        if (error) failure = new CoordError(error.reason, error.message, error.metadata);
        // An entry with this token comes from the same write, which was repeated in a new session.
        else if (known && known.fencingToken !== this.lease.fencingToken) {
          failure = new Error(`the journal already has an entry ${JSON.stringify(known.key)}`);
        }
      }
      if (failure) this.listener.onError(failure);
      else onDone();
    }
  }
}
