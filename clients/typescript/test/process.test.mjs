// What a worker needs in a long-lived process: shared limiters, causes of errors, and results after their retention.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PermanentError, Worker, task } from "coord-sdk";
import { describe as describeError, errorOf, failureOf } from "../dist/errors.js";
import { Stalls, noteAbandoned } from "../dist/stalls.js";
import { aborted, client, crash, logs, result, start, until } from "./harness.mjs";

function mutex() {
  let last = Promise.resolve();
  return (action) => {
    const next = last.then(action);
    last = next.catch(() => undefined);
    return next;
  };
}

/** Cancels a run during a slow call, which `guard` wraps. Returns the run and what its handler has seen. */
async function cancelDuring(guard) {
  const seen = [];
  let context;
  const run = await start(async (ctx) => {
    const work = () => sleep(60_000, null, { signal: (context = ctx).abortSignal });
    try {
      await guard(ctx, work);
    } catch {
      seen.push("catch");
    } finally {
      seen.push("finally");
    }
  });
  await until(() => context);
  await run.cancel();
  await aborted(context.abortSignal);
  return { run, seen };
}

describe("a long-lived process", { concurrency: true }, () => {
  it("gets back a limiter that is inside the step", async () => {
    const limit = mutex();
    const guard = (ctx, work) => ctx.step("model", () => limit(work));
    const { seen } = await cancelDuring(guard);
    assert.equal(await result((ctx) => guard(ctx, () => "free")), "free");
    assert.deepEqual(seen, []);
  });

  it("reports the run that is stuck behind a limiter around a step, but no slow step or request", async () => {
    const limit = mutex();
    const guard = (ctx, work) => limit(() => ctx.step("model", work));
    const { seen } = await cancelDuring(guard);
    const lock = await client.lock(randomUUID());
    let waiting = 0;
    const healthy = [
      await start((ctx) => ctx.step("slow", () => (waiting++, aborted(lock.abortSignal)))),
      await start(async () => (waiting++, await client.lock(lock.name), true)),
    ];
    await until(() => waiting === 2);
    const stuck = await start((ctx) => guard(ctx, () => "free"));
    const line = await until(() => logs.find((one) => one.includes("may be stuck")));
    assert.ok(line.startsWith(`task ${stuck.id} ("scripted")`), line);
    assert.match(line, /move the limiter inside the step/);
    assert.deepEqual(seen, []);
    await Promise.all([lock.release(), stuck.cancel()]);
    for (const run of healthy) assert.equal(await run.result(), true);
  });

  it("reports it also if its attempts time out within seconds", async (t) => {
    const limit = mutex();
    const guard = (ctx, work) => limit(() => ctx.step("model", work));
    await cancelDuring(guard);
    const lines = [];
    const options = { name: "hasty", queue: randomUUID(), attemptTimeoutMs: 1_000, backoffInitialMs: 1 };
    const hasty = task(options, (ctx) => guard(ctx, () => "free"));
    const worker = new Worker(client, { tasks: [hasty], leaseMs: 4_000, drainMs: 0, log: (line) => lines.push(line) });
    const running = worker.run();
    t.after(() => (worker.stop(), running));
    const run = await client.submit(hasty, undefined, { maxAttempts: 30 });
    assert.match(await until(() => lines.find((one) => one.includes("may be stuck"))), new RegExp(`^task ${run.id} `));
  });

  it("repeats that report for each task name every five minutes", () => {
    const lines = [];
    const stalls = new Stalls((line) => lines.push(line.split(" ")[1]));
    const runs = ["a1", "a2", "b1"].map((taskId) => ({ claim: { taskId, type: taskId[0] }, stalledSince: 0 }));
    noteAbandoned("earlier");
    const counts = [9_999, 10_000, 309_999, 310_000].map((now) => (stalls.check(runs, now), lines.length));
    assert.deepEqual(
      [counts, lines],
      [
        [0, 2, 2, 4],
        ["a1", "b1", "a1", "b1"],
      ],
    );
  });

  it("names the cause and the step of a failed fetch in the task's error and in the log", async () => {
    const server = createServer((socket) => socket.once("data", () => socket.resetAndDestroy()));
    await once(server.listen(0, "127.0.0.1").unref(), "listening");
    const load = async () => (await fetch(`http://127.0.0.1:${server.address().port}`)).text();
    const run = await start((ctx) => ctx.step("load", load), { maxAttempts: 1 });
    await assert.rejects(
      run.result(),
      /TypeError: fetch failed \(caused by Error: read ECONNRESET\)\n +at step load$/m,
    );
    assert.match(
      logs.find((line) => line.includes(`${run.id} failed`)),
      /ECONNRESET/,
    );
  });

  it("gives the first execution and a replay the same causes", async () => {
    const seen = [];
    await result(async (ctx, n) => {
      const refused = Object.assign(new Error("refused"), { code: "ECONNREFUSED" });
      const fail = () => Promise.reject(new PermanentError("no", { cause: new AggregateError([refused]) }));
      await ctx
        .step("load", fail)
        .catch(({ message, cause }) => seen.push([message, cause.type, cause.errors[0].details]));
      await ctx.once("answer", () => null);
      crash(n);
    });
    assert.deepEqual(seen, Array(2).fill(["no", "AggregateError", { code: "ECONNREFUSED" }]));
  });

  it("names the cause in an unknown outcome", async () => {
    const pay = () => Promise.reject(new Error("failed", { cause: "reset" }));
    await assert.rejects(
      result((ctx) => ctx.once("pay", pay)),
      /may have happened.* threw Error: failed \(caused by Error: reset\)/,
    );
  });

  it("bounds causes, and leaves out what is nested in a plain one", () => {
    const title = (error) => describeError(errorOf(failureOf(error))).split("\n")[0];
    const loop = new Error("one");
    loop.cause = new RangeError("two", { cause: loop });
    assert.equal(title(loop), "Error: one (caused by RangeError: two)");
    assert.equal(title(new Error("load: gone", { cause: new Error("gone") })), "Error: load: gone");
    const response = { status: 503, request: { authorization: "secret" } };
    assert.equal(
      title(new Error("x", { cause: response })),
      "Error: x (caused by Error: { status: 503, request: [Object] })",
    );
    assert.match(
      title(new Error("x".repeat(9_000), { cause: "why" })),
      /^Error: x{3000,3990} \(caused by Error: why\)$/,
    );
    let deep;
    for (let n = 0; n < 20_000; n++)
      deep = Object.assign(Object.create(Error.prototype), { message: "x".repeat(9_000), cause: deep });
    assert.ok(JSON.stringify(failureOf(deep)).length < 20_000);
  });

  /** Returns a run once the cluster has purged it. Unlike `result`, a stream does not read the history. */
  async function purged(handler) {
    const run = await start(handler, { retentionMs: 1, maxAttempts: 1 });
    const isGone = async () => {
      for await (const event of run.stream()) assert.ok(event);
    };
    await until(() => isGone().catch((error) => error.reason === "TASK_NOT_FOUND"));
    return client.run(run.id);
  }

  it("reads a purged result from the history", async () => {
    assert.deepEqual(await (await purged(() => ({ file: "é.csv" }))).result(), { file: "é.csv" });
  });

  it("reads a purged failure from the history", async () => {
    const run = await purged(() => crash(1));
    await assert.rejects(run.result(), { name: "TaskFailedError", state: "dead", lastError: /^Error: crash/ });
  });

  it("reads a large result from the history, and fails for a run that it lacks", async () => {
    const run = await purged(() => "x".repeat(1_100_000));
    assert.ok((await run.result()) === "x".repeat(1_100_000));
    await assert.rejects(client.run("t-0").result(), { reason: "TASK_NOT_FOUND" });
  });
});
