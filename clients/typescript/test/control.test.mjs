import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PermanentError, task } from "coord-sdk";
import { aborted, client, crash, result, script, scripted, start, until } from "./harness.mjs";

describe("find", { concurrency: true }, () => {
  it("returns only the run of that task, queue and key", async () => {
    const idempotencyKey = randomUUID();
    assert.equal(await client.find(scripted, idempotencyKey), undefined);
    const run = await start(() => 7, { idempotencyKey });
    const found = await client.find(scripted, idempotencyKey);
    assert.deepEqual([found.id, await found.result()], [run.id, 7]);
    assert.equal(await client.find(scripted, idempotencyKey, { queue: "other" }), undefined);
    assert.equal(await client.find(task({ ...scripted.options, name: "other" }), idempotencyKey), undefined);
  });

  it("gives a replay the first answer", async () => {
    const idempotencyKey = randomUUID();
    const found = await result(async (ctx, n) => {
      const before = await client.find(scripted, idempotencyKey);
      await ctx.step("start", async () => (await start(() => 7, { idempotencyKey })).id);
      crash(n);
      return [!!before, !!(await client.find(scripted, idempotencyKey))];
    });
    assert.deepEqual(found, [false, true]);
  });
});

describe("onExit", { concurrency: true }, () => {
  const noting = (seen, name) => script((ctx) => seen.push(`${name} ${ctx.exitState}`));

  it("starts each cleanup once, newest first, although the handler is replayed", async () => {
    const seen = [];
    const cleanups = [noting(seen, "machine"), noting(seen, "disk")];
    await result(async (ctx, n) => {
      for (const one of cleanups) await ctx.onExit("return", scripted, one);
      crash(n);
      seen.push(`run ${ctx.exitState}`);
    });
    await until(() => seen.includes("machine completed"));
    assert.deepEqual(seen, ["run undefined", "disk completed", "machine completed"]);
  });

  it("starts the cleanups of a dead run only with cleanUpAfterMs", async () => {
    const seen = [];
    for (const cleanUpAfterMs of [undefined, 0]) {
      const cleanup = noting(seen, cleanUpAfterMs);
      const failing = async (ctx) => {
        await ctx.onExit("return", scripted, cleanup);
        throw new Error("no capacity");
      };
      await assert.rejects((await start(failing, { maxAttempts: 1, cleanUpAfterMs })).result());
    }
    await until(() => seen.includes("0 dead"));
    assert.deepEqual(seen, ["0 dead"]);
  });

  it("waits for the step of a cancelled run", async () => {
    const seen = [];
    const cleanup = noting(seen, "machine");
    const run = await start(async (ctx) => {
      await ctx.onExit("return", scripted, cleanup);
      await ctx.step("use", async () => {
        seen.push("begin");
        await aborted(ctx.abortSignal);
        await sleep(300); // it is slow to stop
        seen.push("end");
      });
    });
    await until(() => seen.length);
    await run.cancel();
    await until(() => seen.length === 3);
    assert.deepEqual(seen, ["begin", "end", "machine cancelled"]);
  });
});

describe("pause", { concurrency: true }, () => {
  it("stops a called child after its running step while its parent is dead", async () => {
    const [seen, begun, death] = [[], Promise.withResolvers(), Promise.withResolvers()];
    let signal;
    const undo = script((ctx) => seen.push(ctx.exitState));
    const hotel = script(async (ctx) => {
      signal = ctx.abortSignal;
      await ctx.onExit("undo", scripted, undo);
      await ctx.step("search", () => (seen.push("search"), begun.resolve(), death.promise));
      await ctx.once("book", () => seen.push("book"));
    });
    const flight = async () => {
      await begun.promise;
      throw new PermanentError("sold out");
    };
    const run = await start((ctx) => Promise.all([ctx.call("hotel", scripted, hotel), ctx.step("flight", flight)]));
    await assert.rejects(run.result(), { name: "TaskFailedError" });
    death.resolve();
    await aborted(signal);
    assert.deepEqual([signal.reason.message, seen], ["the task is suspended", ["search"]]);
    await run.cancel();
    await until(() => seen.length > 1);
    assert.deepEqual(seen, ["search", "cancelled"]);
  });

  for (const kind of ["step", "once"]) {
    it(`records the running ${kind} of a child, frees the worker, and keeps locks, signals and attempts`, async () => {
      const [begun, ended, lock] = [[], [], randomUUID()];
      let [signal, isResumed] = [undefined, false];
      const work = async (number) => (begun.push(number), await sleep(100), ended.push(number), isResumed);
      const child = script(async (ctx) => {
        signal = ctx.abortSignal;
        await ctx.lock(lock, async () => {
          for (let number = 0; !(await ctx[kind]("work", work, number));) number++;
        });
        return ctx.attempt;
      });
      const run = await start(async (ctx) => [await ctx.call("child", scripted, child), await ctx.waitFor("go")]);
      await until(() => begun.length);
      await run.pause();
      await aborted(signal);
      const before = [...begun];
      assert.deepEqual([signal.reason.message, ended], ["the task is suspended", before]);
      await run.signal("go", "kept");
      await assert.rejects(client.lock(lock, { waitMs: 200 }), { name: "TimeoutError" });
      assert.deepEqual(begun, before);
      isResumed = true;
      await run.resume();
      assert.deepEqual(await run.result({ timeoutMs: 30_000 }), [1, "kept"]);
      assert.deepEqual(begun, [...before, before.length]);
    });
  }
});

describe("a lock", () => {
  it("waits for the other child of a failed Promise.all", async () => {
    const [seen, name] = [[], randomUUID()];
    const slow = script(async () => {
      seen.push("begin");
      await until(() => seen.includes("go"));
      seen.push("end");
    });
    const failing = script(async () => {
      await until(() => seen.length);
      throw new Error("no capacity");
    });
    const both = (ctx) => Promise.all([slow, failing].map((one) => ctx.call("x", scripted, one, { maxAttempts: 1 })));
    await assert.rejects((await start((ctx) => ctx.lock(name, () => both(ctx)), { maxAttempts: 1 })).result());
    const eager = await start((ctx) => ctx.lock(name, { waitMs: 0 }, () => 1), { maxAttempts: 1 });
    await assert.rejects(eager.result(), new RegExp(name));
    seen.push("go");
    assert.equal(await result((ctx) => ctx.lock(name, () => ctx.step("look", () => seen.at(-1)))), "end");
  });
});
