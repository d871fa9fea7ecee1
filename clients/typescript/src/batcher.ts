/** Combines the items of concurrent runs into one request. */

import { MAX_INLINE_BYTES } from "./blobs.js";
import { hasReason } from "./errors.js";

const MAX_ITEMS = 500;
const MAX_IN_FLIGHT = 2;

interface Group<I, R> {
  items: I[];
  bytes: number;
  resolve: (results: R[]) => void;
  reject: (error: unknown) => void;
}

/** Removes the first groups that fit into one request. The first one always does. */
export function takeBatch<G extends { items: unknown[]; bytes: number }>(queue: G[]): G[] {
  let [items, bytes] = [0, 0];
  const excess = queue.findIndex((group, index) => {
    items += group.items.length;
    bytes += group.bytes;
    return index > 0 && (items > MAX_ITEMS || bytes > MAX_INLINE_BYTES);
  });
  return queue.splice(0, excess < 0 ? Infinity : excess);
}

export class Batcher<I, R> {
  readonly #queue: Group<I, R>[] = [];
  #inFlight = 0;
  #isScheduled = false;

  constructor(private readonly request: (items: I[]) => Promise<{ results: R[] }>) {}

  /** Sends the items together and in order, and returns a result for each. */
  send(items: I[], bytes = 0): Promise<R[]> {
    this.#schedule();
    return new Promise((resolve, reject) => this.#queue.push({ items, bytes, resolve, reject }));
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      while (this.#queue.length && this.#inFlight < MAX_IN_FLIGHT) {
        this.#inFlight++;
        void this.#deliver(takeBatch(this.#queue)).then(() => {
          this.#inFlight--;
          if (this.#queue.length) this.#schedule();
        });
      }
    });
  }

  async #deliver(groups: Group<I, R>[]): Promise<void> {
    try {
      const { results } = await this.request(groups.flatMap((group) => group.items));
      for (const group of groups) group.resolve(results.splice(0, group.items.length));
    } catch (error) {
      // One item can make the cluster reject a whole request, which must not affect other runs.
      const mayBeOne = hasReason(error, "INVALID_ARGUMENT", "TOO_LARGE", "MESSAGE_TOO_LARGE", "PERMISSION_DENIED");
      if (mayBeOne && groups.length > 1) await Promise.all(groups.map((group) => this.#deliver([group])));
      else for (const group of groups) group.reject(error);
    }
  }
}
