/**
 * Sends what handlers emit to the leader. The leader holds output only in memory, so the newest
 * chunks are kept here and sent again when the term changes.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { takeBatch } from "./batcher.js";
import { PermanentError } from "./errors.js";
import * as pb from "./protocol.js";
import { within } from "./scope.js";
import type { Transport } from "./transport.js";
import { toJson } from "./values.js";

const MAX_CHUNK_BYTES = 65_536;
const MAX_KEPT_BYTES = 1 << 20; // of one task; the oldest chunks are dropped, even if unsent
const CHUNK_OVERHEAD = 64;
const PERIOD_MS = 25;
const FLUSH_MS = 5_000;

interface Emitted {
  claim: pb.ClaimedTask;
  chunks: { number: bigint; data: Buffer; format: pb.OutputFormat }[];
  bytes: number;
  last: bigint;
  /** The number of the last chunk that the current leader has. */
  sent: bigint;
}

export class Output {
  readonly #tasks = new Map<pb.ClaimedTask, Emitted>();
  #term = 0n;
  #isSending = false;

  constructor(private readonly transport: Transport) {}

  emit(claim: pb.ClaimedTask, value: unknown): void {
    const { BYTES, TEXT, JSON } = pb.OutputFormat;
    const format = typeof value === "string" ? TEXT : value instanceof Uint8Array ? BYTES : JSON;
    const data = format === JSON ? toJson(value, "a chunk") : Buffer.from(value as string);
    if (data.length > MAX_CHUNK_BYTES)
      throw new PermanentError(`a chunk has ${data.length} bytes, but the limit is 64 KiB`);
    const emitted = this.#tasks.get(claim) ?? { claim, chunks: [], bytes: 0, last: 0n, sent: 0n };
    this.#tasks.set(claim, emitted);
    emitted.chunks.push({ number: ++emitted.last, data, format });
    emitted.bytes += data.length + CHUNK_OVERHEAD;
    while (emitted.bytes > MAX_KEPT_BYTES) emitted.bytes -= (emitted.chunks.shift()?.data.length ?? 0) + CHUNK_OVERHEAD;
    this.#wake();
  }

  noteTerm(term = 0n): void {
    if (term <= this.#term) return;
    this.#term = term;
    for (const emitted of this.#tasks.values()) emitted.sent = 0n;
    this.#wake();
  }

  /** Waits, for a limited time, until the leader has a task's output. */
  async flush(claim: pb.ClaimedTask): Promise<void> {
    const emitted = this.#tasks.get(claim);
    for (let ms = 0; emitted && emitted.sent < emitted.last && ms < FLUSH_MS; ms += 5) await sleep(5);
  }

  forget(claim: pb.ClaimedTask): void {
    this.#tasks.delete(claim);
  }

  #wake(): void {
    if (this.#isSending) return;
    this.#isSending = true;
    within(undefined, () => setImmediate(() => void this.#send()));
  }

  async #send(): Promise<void> {
    for (;;) {
      const unsent = [...this.#tasks.values()].flatMap((emitted) => {
        const items =
          emitted.sent < emitted.last
            ? emitted.chunks.filter((chunk) => chunk.number > emitted.sent).slice(0, 1_000)
            : [];
        return items.length ? { emitted, items, bytes: items.reduce((sum, chunk) => sum + chunk.data.length, 0) } : [];
      });
      if (!unsent.length) break;
      while (unsent.length) {
        const batch = takeBatch(unsent);
        const term = this.#term;
        const items = batch.map(({ emitted: { claim }, items }) => ({
          taskId: claim.taskId,
          fencingToken: claim.fencingToken,
          chunks: items,
        }));
        // Output that is rejected is dropped: readers see a gap, and the task is not affected.
        this.noteTerm(
          (await this.transport.call(pb.Output.method.emit, { items, term }).catch(() => undefined))?.header?.term,
        );
        if (term !== this.#term) break;
        for (const { emitted, items } of batch) emitted.sent = items.at(-1)?.number ?? 0n;
      }
      await sleep(PERIOD_MS);
    }
    this.#isSending = false;
  }
}
