import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, it, mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { ApprovalRejectedError, Client, PermanentError, TaskFailedError, TimeoutError, Worker, task } from "coord-sdk";
import { fromJson } from "../dist/values.js";
import { aborted, client, crash, parked, result, script, scripted, start, until } from "./harness.mjs";

describe("waits", { concurrency: true }, () => {
  it("suspends for a sleep, without running catch or finally", async () => {
    const [ends, signals] = [[], []];
    const run = await start(async (ctx, n) => {
      signals.push(ctx.abortSignal);
      try {
        // On a slow machine, a short sleep can expire before the task suspends.
        await Promise.race([ctx.sleep("nap", 3_600_000), ctx.waitFor("go")]);
      } finally {
        ends.push(n);
      }
      return n;
    });
    await aborted(await until(() => signals[0]));
    await run.signal("go");
    assert.deepEqual([await run.result(), ends], [2, [2]]);
  });

  it("continues when a sleep has expired", async () => {
    const ms = await result(async (ctx) => {
      const began = await ctx.now("began");
      await ctx.sleep("nap", 1_500);
      return Date.now() - began;
    });
    assert.ok(ms >= 1_400, `${ms}`);
  });

  it("receives signals in order, before and after it waits, and each once", async () => {
    let context;
    const run = await start(async (ctx) => {
      context = ctx;
      return [await ctx.waitFor("m"), ...(await Promise.all([ctx.waitFor("m"), ctx.waitFor("m")]))];
    });
    await run.signal("m", 1, { id: "a" });
    await run.signal("m", 1, { id: "a" });
    await until(() => context?.abortSignal.aborted);
    await run.signal("m", { two: 2 });
    await run.signal("m");
    assert.deepEqual(await run.result(), [1, { two: 2 }, null]);
  });

  it("keeps a timeout although the signal arrives later", async () => {
    let hasTimedOut = false;
    const run = await start(async (ctx) => {
      const first = await ctx.waitFor("m", { timeoutMs: 100 }).catch((error) => error instanceof TimeoutError);
      hasTimedOut = true;
      await ctx.waitFor("go");
      return [first, await ctx.waitFor("m")];
    });
    await until(() => hasTimedOut);
    await run.signal("m", "late");
    await run.signal("go");
    assert.deepEqual(await run.result(), [true, "late"]);
  });

  it("lets a signal win against a running step, which is then aborted", async () => {
    let signal;
    const run = await start((ctx) =>
      Promise.race([ctx.step("long", () => aborted((signal = ctx.abortSignal))), ctx.waitFor("stop")]),
    );
    await until(() => signal);
    await run.signal("stop", "stopped");
    assert.equal(await run.result(), "stopped");
    assert.ok(signal.aborted);
  });

  it("does not suspend while the handler has a timer", async () => {
    assert.equal(await result((ctx) => Promise.race([ctx.waitFor("never"), sleep(500, "timer")])), "timer");
  });

  it("parks if the loser of a race would consume a signal", async () => {
    const run = await start(async (ctx) => {
      for (;;) await Promise.race([ctx.waitFor("m"), ctx.sleep("tick", 1)]);
    });
    assert.match(await parked(run), /an earlier wait for signal "m" is still pending/);
  });

  it("returns the decisions on approvals", async () => {
    const run = await start(async (ctx) => [
      await ctx.approval("ship", { order: 7 }),
      await ctx
        .approval("ship", "again")
        .catch((error) => error instanceof ApprovalRejectedError && [error.by, error.reason]),
      await ctx.approval("other", null, { timeoutMs: 100 }).catch((error) => error.name),
    ]);
    const decision = { approved: true, by: "dana", reason: "because" };
    const asks = (text) => until(async () => (await run.approvals()).some((one) => one.summary.includes(text)));
    await asks("order");
    await run.decide("ship", decision);
    await asks("again");
    const [{ requestId }] = await run.approvals();
    await assert.rejects(run.decide("ship", decision), new RegExp(`pending: ${requestId}`));
    await run.decide("ship", { ...decision, approved: false, requestId });
    assert.deepEqual(await run.result(), [{ by: "dana", reason: "because" }, ["dana", "because"], "TimeoutError"]);
  });

  it("starts each child once, and reports its failure", async () => {
    const child = mock.fn((_, input) => (input < 0 ? Promise.reject(new PermanentError("negative")) : input * 2));
    const inputs = [...Array(20).keys(), -1].map((one) => script(child, one));
    const detached = script(() => "detached");
    const [values, id] = await result(async (ctx, n) => {
      const calls = inputs.map((input) => ctx.call("double", scripted, input));
      const values = await Promise.all(
        calls.map((one) => one.catch((error) => error instanceof TaskFailedError && error.state)),
      );
      const id = await ctx.spawn("later", scripted, detached);
      crash(ctx.attempt);
      return [values, id, n];
    });
    assert.deepEqual(values, [...[...Array(20).keys()].map((one) => one * 2), "dead"]);
    assert.equal(child.mock.callCount(), 21);
    assert.equal(await client.run(id).result(), "detached");
  });

  it("starts no child of a fan-out that the journal cannot hold", async () => {
    const child = mock.fn();
    const input = script(child);
    const calls = result((ctx) => Promise.all(Array.from({ length: 2_001 }, () => ctx.call("one", scripted, input))));
    await assert.rejects(calls, /child "one" was not started.*10005 entries/);
    assert.equal(child.mock.callCount(), 0);
  });
});

describe("runs", { concurrency: true }, () => {
  it("aborts a cancelled run, which then starts nothing", async () => {
    let signal;
    const effect = mock.fn();
    const run = await start(async (ctx) => {
      await ctx.step("long", () => aborted((signal = ctx.abortSignal))).catch(() => null);
      await ctx.once("next", effect);
    });
    await until(() => signal);
    await run.cancel("not needed");
    await assert.rejects(run.result(), { state: "cancelled" });
    await aborted(signal);
    await result((ctx) => ctx.step("a later run", () => null));
    assert.equal(effect.mock.callCount(), 0);
  });

  it("streams output, and resets it for a new attempt", async () => {
    const events = [];
    const run = await start(async (ctx, n) => {
      ctx.emit(`attempt ${n}`);
      await until(() => events.length);
      crash(n);
      ctx.emit({ json: true });
      ctx.emit(new Uint8Array([1]));
    });
    for await (const event of run.stream()) events.push(event.data ?? event.type);
    assert.deepEqual(events, ["attempt 1", "reset", "attempt 2", { json: true }, Buffer.from([1])]);
  });

  it("carries large inputs, outcomes and results", async () => {
    const text = "é".repeat(3 << 18);
    const handler = async (ctx, input) => {
      const exact = await ctx.step("exact", () => new Uint8Array((2 << 20) - 1).fill(ctx.attempt));
      const parts = await Promise.all([1, 2, 3].map(() => ctx.step("inline", () => "x".repeat(900_000))));
      crash(ctx.attempt);
      return [input, exact.length, exact.at(-1), parts.join("").length];
    };
    const run = await client.submit(scripted, script(handler, text));
    assert.deepEqual(await run.result(), [text, (2 << 20) - 1, 1, 2_700_000]);
  });

  it("returns the first run for a repeated idempotency key", async () => {
    const [input, idempotencyKey] = [script(() => 1), randomUUID()];
    const runs = await Promise.all([1, 2].map(() => client.submit(scripted, input, { idempotencyKey, priority: -3 })));
    assert.equal(runs[0].id, runs[1].id);
    await assert.rejects(client.submit(scripted, {}, { idempotencyKey }), {
      reason: "IDEMPOTENCY_CONFLICT",
      definite: true,
    });
    await assert.rejects(client.run("t999999999").result(), { reason: "TASK_NOT_FOUND" });
  });

  it("drains: finishes short runs, and hands over the others with their steps", async () => {
    const started = [];
    const definition = { name: "drained", queue: randomUUID(), maxAttempts: 1, parse: (input) => input.toUpperCase() };
    const serve = (name, drainMs) => {
      const handler = async (ctx, input) => {
        const first = await ctx.step("first", () => name);
        started.push(input);
        await until(
          () => name === "new" || (input === "SHORT" && started.includes("stopped")) || ctx.abortSignal.aborted,
        );
        return [first, name];
      };
      const worker = new Worker(client, { tasks: [task(definition, handler)], drainMs, log: () => undefined });
      return [worker, worker.run()];
    };
    const [short, long, invalid] = await Promise.all(
      ["short", "long", 7].map((one) => client.submit(task(definition), one)),
    );
    const [old, oldEnd] = serve("old", 1_000);
    await until(() => started.length === 2);
    old.stop();
    started.push("stopped");
    await oldEnd;
    const [next, nextEnd] = serve("new", 0);
    assert.deepEqual(
      [await short.result(), await long.result()],
      [
        ["old", "old"],
        ["old", "new"],
      ],
    );
    await assert.rejects(invalid.result(), /the input is invalid/);
    next.stop();
    await nextEnd;
  });
});

describe("locks and keys", { concurrency: true }, () => {
  for (const concurrencyStrategy of [undefined, "queue"]) {
    it(`${concurrencyStrategy ? "releases" : "holds"} a concurrency key during a wait`, async () => {
      const [options, seen] = [{ concurrencyKey: randomUUID(), concurrencyStrategy }, []];
      let signal;
      const first = await start(async (ctx) => {
        signal = ctx.abortSignal;
        await ctx.waitFor("go");
        seen.push("first");
      }, options);
      await aborted(await until(() => signal));
      const second = await start(async () => void seen.push("second"), options);
      if (concurrencyStrategy) await second.result();
      else await assert.rejects(second.result({ timeoutMs: 300 }), TimeoutError);
      await first.signal("go");
      await Promise.all([first.result(), second.result()]);
      assert.deepEqual(seen, concurrencyStrategy ? ["second", "first"] : ["first", "second"]);
    });
  }

  it("fences the writes of an earlier holder", async () => {
    const name = randomUUID();
    const first = await client.lock(name);
    await assert.rejects(client.lock(name, { waitMs: 50 }), TimeoutError);
    const waiting = client.lock(name);
    assert.equal(await client.put(name, "first", { fence: first }), true);
    await first.release();
    const second = await waiting;
    assert.ok(second.fencingToken > first.fencingToken && first.abortSignal.aborted);
    await assert.rejects(client.put(name, "stale", { fence: first }), { reason: "STALE_FENCING_TOKEN" });
    assert.equal((await client.get(name)).value.toString(), "first");
  });

  it("releases the lock of a handler that suspends", async () => {
    const [name, signals] = [randomUUID(), []];
    const run = await start(async (ctx, n) => {
      signals.push(ctx.abortSignal);
      const lock = await client.lock(name);
      await ctx.waitFor("go");
      await client.put(name, "done", { fence: ctx });
      await lock.release();
      return n;
    });
    await aborted(await until(() => signals[0]));
    await run.signal("go");
    assert.equal(await run.result({ timeoutMs: 30_000 }), 2);
  });

  it("keeps the client of a namespace to its keys", async () => {
    const [tenant, key] = [new Client({ namespace: "acme" }), randomUUID()];
    try {
      await client.put(key, "shared");
      for (const call of [() => tenant.get(key), () => tenant.put(key, "own"), () => tenant.delete(key)]) {
        await assert.rejects(call, { reason: "INVALID_ARGUMENT", message: /start with "acme\/"/ });
      }
      assert.equal(await tenant.put(`acme/${key}`, "own"), true);
      assert.equal((await client.get(key)).value.toString(), "shared");
    } finally {
      await tenant.close();
    }
  });

  it("compares revisions", async () => {
    const key = randomUUID();
    assert.deepEqual(
      [await client.put(key, "a", { ifRevision: 0n }), await client.put(key, "b", { ifRevision: 0n })],
      [true, false],
    );
    const { revision } = await client.get(key);
    assert.equal(await client.delete(key, { ifRevision: revision + 1n }), false);
    assert.equal(await client.delete(key, { ifRevision: revision }), true);
    assert.equal(await client.get(key), undefined);
  });
});

describe("encodings and options", () => {
  it("rejects a duration that a request cannot carry, and names it", async () => {
    for (const delayMs of [-1, 0.5, Infinity, NaN]) {
      await assert.rejects(
        start(() => 1, { delayMs }),
        { name: "RangeError", message: /^delayMs must be a whole number/ },
      );
    }
    assert.equal(await result(() => 1, { delayMs: null, priority: -5, labels: { empty: undefined } }), 1);
  });

  it("rejects integers that it would round", () => {
    assert.throws(() => fromJson(Buffer.from('{"id": 9007199254740993}'), "x"), /would round/);
    const exact = ["9007199254740993", 0.12345678901234566, 2 ** 53 - 1];
    assert.deepEqual(fromJson(Buffer.from(JSON.stringify(exact)), "x"), exact);
  });

  it("rejects options that cannot work", () => {
    assert.throws(() => new Client({ endpoints: "" }), /no endpoints/);
    assert.throws(() => new Client({ endpoints: "http://localhost" }), /not HOST:PORT/);
    assert.throws(() => new Worker(client, { tasks: [task({ name: "remote" })] }), /has no handler/);
    assert.throws(() => new Worker(client, { tasks: [scripted], slots: 0 }), /slots/);
  });
});
