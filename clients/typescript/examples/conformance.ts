// The handlers of the conformance suite: docs/reference/conformance.md.
//
//   chaos conformance --worker 'node clients/typescript/examples/conformance.ts'
import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect } from "node:net";
import { createInterface } from "node:readline";

import {
  ApprovalRejectedError,
  Client,
  type Context,
  PermanentError,
  TaskFailedError,
  TimeoutError,
  UnknownOutcomeError,
  Worker,
  task,
} from "coord-sdk";

const queue = "conformance";
const ledger = new URL(`tcp://${process.env.CONFORMANCE_LEDGER ?? ""}`);

/** Reports to the suite's ledger, and returns its answer. */
async function report(ctx: Context, point: string, value: unknown = null): Promise<string> {
  const socket = connect(Number(ledger.port), ledger.hostname);
  try {
    const token = String(ctx.fencingToken);
    socket.write(`${JSON.stringify({ task_id: ctx.taskId, token, point, value })}\n`);
    for await (const line of createInterface({ input: socket })) {
      const answer = JSON.parse(line) as { value: string } | { error: string };
      if ("error" in answer) throw new Error(answer.error);
      return answer.value;
    }
    throw new Error("the ledger has closed the connection");
  } finally {
    socket.destroy();
  }
}

/** Returns `fallback` if the call fails with an error of this class. */
async function orElse<T>(call: Promise<T>, kind: new (...args: never[]) => Error, fallback: T) {
  try {
    return await call;
  } catch (error) {
    if (error instanceof kind) return fallback;
    throw error;
  }
}

const parts = task({ name: "parts", queue }, () => [
  ...["tasks", "leases", "failover", "concurrency", "blocking", "cancellation", "draining"],
  ...["output", "steps", "effects", "sleeps", "signals", "approvals", "children", "replay", "locks", "stopping"],
]);

const echo = task({ name: "echo", queue }, (_ctx, value: unknown) => value);

const work = task<string, string>({ name: "work", queue }, (ctx) => report(ctx, "work", ctx.attempt));

const refuse = task<string, string>({ name: "refuse", queue }, (_ctx, message) => {
  throw new PermanentError(message);
});

const block = task({ name: "block", queue }, async (ctx, path: string) => {
  const answer = await report(ctx, "block");
  const cell = new Int32Array(new SharedArrayBuffer(4));
  while (!existsSync(path)) Atomics.wait(cell, 0, 0, 20);
  return answer;
});

const patient = task({ name: "patient", queue }, async (ctx) => {
  await report(ctx, "started");
  if (!ctx.abortSignal.aborted) await once(ctx.abortSignal, "abort");
  await report(ctx, "cancelled");
});

const talk = task({ name: "talk", queue }, async (ctx) => {
  ctx.emit("one");
  ctx.emit({ two: 2 });
  const answer = await report(ctx, "talk");
  ctx.emit(answer);
  return answer;
});

const steps = task({ name: "steps", queue }, async (ctx) => {
  const outcomes = [];
  for (const number of [1, 2, 3]) {
    outcomes.push(await ctx.step("step", () => report(ctx, "step", number)));
  }
  return outcomes;
});

const effect = task({ name: "effect", queue }, async (ctx) => {
  await report(ctx, "before");
  const call = ctx.once("effect", () => report(ctx, "effect"));
  const outcome = await orElse(call, UnknownOutcomeError, "unknown");
  await report(ctx, "after", outcome);
  return outcome;
});

const nap = task({ name: "nap", queue }, async (ctx, durationMs: number) => {
  await ctx.sleep("nap", durationMs);
  return report(ctx, "awake");
});

const listen = task({ name: "listen", queue }, async (ctx, timeoutMs: number) => {
  await ctx.step("start", () => report(ctx, "start"));
  const next = () => orElse(ctx.waitFor<unknown>("go", { timeoutMs }), TimeoutError, "timeout");
  const received = [await next(), await next()];
  await report(ctx, "after", received);
  return received;
});

const review = task({ name: "review", queue }, async (ctx) => {
  const draft = await ctx.step("draft", () => report(ctx, "draft"));
  try {
    await ctx.approval("review", draft);
  } catch (error) {
    if (error instanceof ApprovalRejectedError) return `rejected by ${error.by}`;
    throw error;
  }
  return report(ctx, "publish", draft);
});

const parent = task({ name: "parent", queue }, async (ctx, child: string) => {
  const call = ctx.call("child", child === "work" ? work : refuse, "no");
  const result = await orElse(call, TaskFailedError, "failed");
  await report(ctx, "after", result);
  return result;
});

const planned = task({ name: "planned", queue }, async (ctx) => {
  for (const name of (await report(ctx, "plan")).split(",")) {
    if (name === "review") await ctx.approval("review", "text");
    else await ctx.once(name, () => report(ctx, name));
  }
});

const locked = task({ name: "locked", queue }, async (ctx, name: string) => {
  const written = await ctx.lock(name, async (grant) => {
    const read = await ctx.step("read", () => report(ctx, "read"));
    return ctx.step("write", () => report(ctx, "write", [read, String(grant.fencingToken)]));
  });
  return report(ctx, "after", written);
});

const stubborn = task({ name: "stubborn", queue }, (ctx, name: string) =>
  ctx.lock(name, () => ctx.step("stubborn", () => report(ctx, "stubborn"))),
);

const client = new Client();
const tasks = [
  ...[parts, echo, work, refuse, block, patient, talk, steps, effect],
  ...[nap, listen, review, parent, planned, locked, stubborn],
];
const leaseMs = Number(process.env.CONFORMANCE_LEASE_MS);
await new Worker(client, { tasks, slots: 4, leaseMs }).run();
await client.close();
