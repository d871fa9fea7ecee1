/** Reads a task's output, across leader changes and new attempts. */

import { setTimeout as sleep } from "node:timers/promises";
import { failureFrom } from "./connection.js";
import { type CoordError, hasReason } from "./errors.js";
import * as pb from "./protocol.js";
/** @internal */
import { type Transport, isRetryable } from "./transport.js";
import { fromJson } from "./values.js";

/** After a `reset`, discard the earlier chunks. A `gap` stands for chunks that were lost. */
export type OutputEvent = { type: "chunk"; data: unknown } | { type: "reset" } | { type: "gap" };
const PROBE_MS = 5_000;

class Position {
  fencingToken = 0n;
  number = 0n;

  *reset(fencingToken: bigint): Generator<OutputEvent> {
    if (this.number) yield { type: "reset" };
    this.fencingToken = fencingToken;
    this.number = 0n;
  }

  *advance(fencingToken: bigint, chunks: pb.OutputChunk[]): Generator<OutputEvent> {
    for (const { number, data, format } of chunks) {
      if (number <= this.number) continue;
      if (number > this.number + 1n) yield { type: "gap" };
      this.fencingToken = fencingToken;
      this.number = number;
      if (format === pb.OutputFormat.JSON) yield { type: "chunk", data: fromJson(pb.bufferOf(data), "a chunk") };
      else
        yield {
          type: "chunk",
          data: format === pb.OutputFormat.TEXT ? pb.bufferOf(data).toString() : Buffer.from(data),
        };
    }
  }
}

async function* updates(transport: Transport, taskId: string, position: Position): AsyncGenerator<pb.TaskNews> {
  for (; ; await sleep(100)) {
    // This call is retried until a node responds. It also reveals a connection that has died.
    const probe = () =>
      transport.call(pb.Tasks.method.wait, { taskIds: [taskId], omitPayload: true, acceptPointers: true });
    await probe();
    const received: (pb.TaskNews | CoordError)[] = [];
    let wake: () => void = () => undefined;
    const take = (...items: typeof received) => {
      received.push(...items);
      wake();
    };
    const stream = (await transport.connect()).open(pb.Output.method.follow, ({ news }) => take(...news), take);
    const timer = setInterval(() => void probe().catch(() => undefined), PROBE_MS).unref();
    try {
      const { fencingToken, number } = position;
      stream.write({ begin: [{ id: 1n, taskId, fencingToken, number, followReplaced: true }] });
      for (;;) {
        while (!received.length) await new Promise<void>((resolve) => (wake = resolve));
        const next = received.shift() as pb.TaskNews | CoordError;
        if (next instanceof Error) throw next;
        if (next.last.case === "failure") throw failureFrom(next.last.value);
        yield next;
      }
    } catch (error) {
      if (!isRetryable(error)) throw error;
    } finally {
      clearInterval(timer);
      stream.cancel();
    }
  }
}

/** Yields the output that a Python task with durable output has stored. Returns whether that is all. */
async function* stored(transport: Transport, taskId: string, position: Position): AsyncGenerator<OutputEvent, boolean> {
  for (;;) {
    const { fencingToken, number } = position;
    const page = await transport
      .call(pb.Output.method.read, { taskId, fencingToken, number })
      .catch((error: unknown) => {
        if (!hasReason(error, "TASK_NOT_FOUND")) throw error;
      });
    if (!page) return false;
    if (page.reset) yield* position.reset(0n);
    for (const part of page.parts) yield* position.advance(part.fencingToken, part.chunks);
    if (!page.more) return page.isComplete;
  }
}

/** @internal */
export async function* follow(transport: Transport, taskId: string): AsyncGenerator<OutputEvent, void> {
  const position = new Position();
  for await (const { fencingToken, chunks, isDurable, last, mergedInto } of updates(transport, taskId, position)) {
    const end = last.case === "end" ? last.value : undefined;
    let isComplete = false;
    if (isDurable) {
      const continues = fencingToken === position.fencingToken && chunks[0]?.number === position.number + 1n;
      if (!continues || end) isComplete = yield* stored(transport, mergedInto || taskId, position);
      if (chunks[0]?.number === 1n && fencingToken > position.fencingToken) yield* position.reset(fencingToken);
    } else if (fencingToken > position.fencingToken) yield* position.reset(fencingToken);
    if (fencingToken >= position.fencingToken) yield* position.advance(fencingToken, chunks);
    if (!end) continue;
    if (!isComplete && (end.lastNumber ?? Infinity) > position.number) yield { type: "gap" };
    return;
  }
}
