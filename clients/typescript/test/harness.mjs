// One worker for all tests of a file. tests/typescript/ starts the cluster and sets COORD_ENDPOINTS.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Worker, task } from "coord-sdk";
import { currentScope } from "../dist/scope.js";

export const client = new Client();
export const logs = [];
const handlers = new Map();
export const scripted = task({ name: "scripted", queue: randomUUID(), backoffInitialMs: 1 }, (ctx, { id, input }) =>
  handlers.get(id)(ctx, input),
);

const worker = new Worker(client, { tasks: [scripted], leaseMs: 4_000, drainMs: 0, log: (line) => logs.push(line) });
const running = worker.run();
after(async () => {
  worker.stop();
  await running;
  await client.close();
});

/** Returns the input with which `scripted` runs a handler. */
export function script(handler, input) {
  const id = randomUUID();
  handlers.set(id, handler);
  return { id, input };
}

/** Submits a handler. Its second argument is the number of its execution, from 1. */
export function start(handler, options) {
  let executions = 0;
  return client.submit(
    scripted,
    script((ctx) => handler(ctx, ++executions)),
    options,
  );
}

export async function result(handler, options) {
  return (await start(handler, options)).result({ timeoutMs: 90_000 });
}

export async function until(condition) {
  for (const end = Date.now() + 90_000; ; await sleep(10)) {
    const value = await condition();
    if (value) return value;
    assert.ok(Date.now() < end, `timed out: ${condition}\n${logs.join("\n")}`);
  }
}

export function parked(run) {
  return until(() => logs.find((line) => line.startsWith(`task ${run.id} is parked`)));
}

/** Ends the first execution here, so that the second one replays everything before it. */
export function crash(execution) {
  if (execution === 1) throw new Error("crash");
}

/** Lets the first execution follow the rule of 0.9.0 for failures, and write its entries as that release did. */
export function beginWithFormerRule(execution) {
  if (execution === 1) currentScope().owner.history.stepsAnswer = false;
}

export function aborted(signal) {
  return until(() => signal.aborted);
}
