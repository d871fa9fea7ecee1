import assert from "node:assert/strict";
import { describe, it, mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PermanentError, StepError, UnknownOutcomeError } from "coord-sdk";
import { beginWithFormerRule, crash, logs, parked, result, script, scripted, start, until } from "./harness.mjs";

const fail = (error) => () => Promise.reject(error);
const same = (value) => value;

describe("replay", { concurrency: true }, () => {
  it("gives each call of a name its own outcome, whichever finishes first", async () => {
    const work = mock.fn((ms) => sleep(ms, ms));
    const value = await result(async (ctx, n) => {
      const values = await Promise.all([60, 1, 30].map((ms) => ctx.step("work", () => work(ms))));
      crash(n);
      return values;
    });
    assert.deepEqual(value, [60, 1, 30]);
    assert.equal(work.mock.callCount(), 3);
  });

  it("replays branches and races in the recorded order", async () => {
    const seen = [];
    await result(async (ctx, n) => {
      const order = [];
      const branch = async (name, index) => {
        for (let round = 0; round < 4; round++) {
          const call = (index + round) % 3 ? ctx.step.bind(ctx) : ctx.once.bind(ctx);
          assert.equal(await call("same", () => sleep(Math.random() * 30, name)), name);
          order.push(name);
        }
      };
      await Promise.all(["a", "b", "c", "d"].map(branch));
      const slow = ctx.once("slow", () => until(() => order.includes("fast")));
      order.push(await Promise.race([slow, ctx.step("fast", () => "fast")]));
      await slow;
      seen.push(order);
      crash(n);
    });
    assert.equal(seen.length, 2);
    assert.deepEqual(seen[1], seen[0]);
  });

  it("returns the same values and errors in the first run and in a replay", async () => {
    class HttpError extends Error {
      status = 429;
    }
    const seen = [];
    await result(async (ctx, n) => {
      const values = [];
      for (const value of [undefined, null, -0, "\ud800", { a: undefined, b: [1] }, new Uint8Array([0, 1])]) {
        values.push(await ctx.step("value", () => value));
      }
      values.push(await ctx.step("error", fail(new HttpError("slow down"))).catch(same));
      values.push(await ctx.now("now"), await ctx.uuid("id"), await ctx.step("key", () => ctx.idempotencyKey));
      seen.push(values);
      crash(n);
    });
    assert.deepEqual(seen[1], seen[0]);
    assert.deepEqual(seen[0].slice(0, 6), [undefined, null, 0, "\ud800", { b: [1] }, Buffer.from([0, 1])]);
    const error = seen[1][6];
    assert.ok(error instanceof StepError);
    assert.deepEqual([error.type, error.message, error.details], ["HttpError", "slow down", { status: 429 }]);
  });

  it("rejects values that JSON would change", async () => {
    const circular = {};
    circular.self = circular;
    const cases = [
      [{ at: new Date() }, /value\.at is an instance of Date/],
      [[NaN], /value\[0\] is NaN/],
      [1n, /is a bigint/],
      [new Map(), /instance of Map/],
      [[undefined], /is undefined/],
      [{ data: Buffer.from("x") }, /instance of Buffer/],
      [circular, /circular/],
    ];
    for (const [value, message] of cases)
      await assert.rejects(
        result((ctx) => ctx.step("s", () => value)),
        message,
      );
    await assert.rejects(
      result(() => new Set()),
      /the result is not JSON/,
    );
    await assert.rejects(
      result((ctx) => ctx.once("pay", () => new Date())),
      /effect pay took place/,
    );
  });

  it("keeps names apart that look like counts or are very long", async () => {
    const names = ["a", "a", "a#2", "a%232", `${"é".repeat(900)}1`, `${"é".repeat(900)}2`, "a\x1ffailed;"];
    const value = await result(async (ctx, n) => {
      const values = await Promise.all(names.map((name, index) => ctx.step(name, () => index * n)));
      crash(n);
      return values;
    });
    assert.deepEqual(value, [...names.keys()]);
  });

  it("retries the step that failed the attempt, but not a failure that was handled", async () => {
    const handled = mock.fn(fail(new Error("no")));
    const value = await result(async (ctx, n) => {
      const first = await ctx.step("primary", handled).catch(() => ctx.step("fallback", () => `fallback ${n}`));
      return [first, await ctx.step("flaky", () => (n < 3 ? crash(1) : n))];
    });
    assert.deepEqual(value, ["fallback 1", 3]);
    assert.equal(handled.mock.callCount(), 1);
  });

  it("repeats a failed step in a run that 0.9.0 began, and the steps that followed it", async () => {
    const value = await result(async (ctx, n) => {
      beginWithFormerRule(n);
      await ctx.step("begin", () => null);
      crash(n);
      const error = await ctx.step("work", () => crash(n - 1)).catch(same);
      await ctx.sleep("pause", 1);
      const report = await ctx.step("report", () => `${error ? "failed" : "done"} in ${n}`);
      if (error) throw error;
      return report;
    });
    assert.equal(value, "done in 3");
  });

  for (const kind of ["once", "step"]) {
    it(`does not retry a step whose failure was compensated with ctx.${kind}`, async () => {
      const [ship, refund] = [mock.fn(fail(new Error("out of stock"))), mock.fn()];
      const saga = async (ctx) => {
        try {
          await ctx.step("ship", ship);
        } catch (error) {
          await ctx[kind]("refund", refund);
          throw error;
        }
      };
      await assert.rejects(result(saga), /out of stock/);
      assert.deepEqual([ship.mock.callCount(), refund.mock.callCount()], [1, 1]);
    });
  }

  it("retries a failed compensation, but not the step of another branch that it answers", async () => {
    const ship = mock.fn(fail(new Error("out of stock")));
    const value = await result(async (ctx, n) => {
      await Promise.allSettled([ctx.step("ship", ship), ctx.step("pack", () => sleep(20))]);
      return ctx.step("refund", () => (crash(n), n));
    });
    assert.deepEqual([value, ship.mock.callCount()], [2, 1]);
  });

  it("retries a step that fails a fan-out while other branches have steps left", async () => {
    const value = await result((ctx, n) =>
      Promise.all([
        ctx.step("flaky", () => (crash(n), n)),
        ctx.step("slow", () => sleep(20)).then(() => ctx.step("next", () => "next")),
      ]),
    );
    assert.deepEqual(value, [2, "next"]);
  });

  it("never repeats an effect that threw", async () => {
    const pay = mock.fn(fail(new Error("connection reset")));
    const value = await result((ctx) =>
      ctx
        .once("pay", pay)
        .catch((error) => (error instanceof UnknownOutcomeError ? error.message : Promise.reject(error))),
    );
    assert.match(value, /may have happened.*connection reset/);
    assert.equal(pay.mock.callCount(), 1);
  });

  it("does not retry after a PermanentError, or a durable call inside a step", async () => {
    const refuse = mock.fn(fail(new PermanentError("refused")));
    await assert.rejects(
      result((ctx) => ctx.step("s", refuse)),
      { state: "dead", message: /refused/ },
    );
    assert.equal(refuse.mock.callCount(), 1);
    const nested = (ctx) => ctx.step("outer", () => sleep(1).then(() => ctx.once("inner", same)));
    await assert.rejects(result(nested), /effect "inner" is inside step outer/);
  });

  it("finishes calls that were not awaited", async () => {
    const done = [];
    await result((ctx) => {
      ctx.once("mail", () => sleep(50).then(() => done.push("effect")));
      ctx.step("log", () => sleep(50).then(() => done.push("step")));
    });
    assert.deepEqual(done.sort(), ["effect", "step"]);
  });

  it("continues after steps were added or removed", async () => {
    const value = await result(async (ctx, n) => {
      if (n === 2) await ctx.step("added", same);
      const paid = await ctx.once("pay", () => n);
      if (n === 1) await ctx.step("removed", same);
      crash(n);
      return paid;
    });
    assert.equal(value, 1);
  });

  it("waits for a branch that awaits something else", async () => {
    const value = await result(async (ctx, n) => {
      const slow = sleep(n === 1 ? 0 : 200).then(() => ctx.once("a", () => `a${n}`));
      const values = await Promise.all([
        slow,
        ctx
          .step("b", () => slow.then(() => `b${n}`))
          .then(async (b) => {
            crash(n);
            return b + (await ctx.once("c", () => "c"));
          }),
      ]);
      return values;
    });
    assert.deepEqual(value, ["a1", "b1c"]);
  });

  const forbidden = mock.fn();
  const edits = {
    "has other arguments": (ctx, n) => ctx.step("price", n === 1 ? same : forbidden, n),
    "effect transfer is new, and effect pay was skipped": (ctx, n) =>
      n === 1 ? ctx.once("pay", same) : ctx.once("transfer", forbidden),
    "step pay is new, and effect pay was skipped": (ctx, n) =>
      n === 1 ? ctx.once("pay", same) : ctx.step("pay", forbidden),
    "step new is new, and step old was skipped": (ctx, n) =>
      n === 1 ? ctx.step("old", () => ctx.idempotencyKey) : ctx.step("new", forbidden),
    "the handler ends, but signal veto was skipped": (ctx, n) =>
      n === 1 && ctx.waitFor("veto", { timeoutMs: 0 }).catch(same),
    "approval ship has other arguments": (ctx, n) => ctx.approval("ship", { n }, { timeoutMs: 1 }).catch(same),
    'child "c" has other arguments': (ctx) =>
      ctx.spawn(
        "c",
        scripted,
        script(() => null),
      ),
    "step quote 1 was skipped, but effect pay may depend on it": async (ctx, n) => {
      await ctx.step(`quote ${n}`, same);
      await ctx.once("pay", same);
    },
    "follows another call": async (ctx, n) => {
      // The branch that made the first call is now too slow, and another one takes its count.
      const first = sleep(n === 1 ? 0 : 60_000, null, { ref: false }).then(() => ctx.step("x", () => "first"));
      const other = ctx.step("b", same);
      await (n === 1 ? Promise.all([first, other]) : other.then(() => ctx.step("x", () => "second")));
    },
  };
  for (const [reason, handler] of Object.entries(edits)) {
    it(`parks, despite a catch: ${reason}`, async () => {
      let continued = false;
      const run = await start(async (ctx, n) => {
        try {
          await handler(ctx, n);
        } catch {
          continued = true;
        }
        crash(n);
      });
      assert.ok((await parked(run)).includes(reason), logs.join("\n"));
      if (reason.startsWith("approval")) assert.match(await parked(run), /--keep has no effect/);
      await assert.rejects(run.result({ timeoutMs: 100 }), { name: "TimeoutError" });
      assert.deepEqual([continued, forbidden.mock.callCount()], [false, 0]);
    });
  }

  it("parks calls that only timing tells apart", async () => {
    const run = await start((ctx) => Promise.all([1, 40].map((ms) => sleep(ms).then(() => ctx.step("x", () => ms)))));
    assert.match(await parked(run), /cannot be told from the same call in a concurrent branch/);
  });

  it("accepts a loop and a fan-out after a plain await", async () => {
    const value = await result(async (ctx, n) => {
      const values = [];
      for (const one of [1, 2]) values.push(await sleep(1).then(() => ctx.step("x", () => one * n)));
      await sleep(1);
      values.push(...(await Promise.all([3, 4].map((one) => ctx.step("x", () => one * n)))));
      crash(n);
      return values;
    });
    assert.deepEqual(value, [1, 2, 3, 4]);
  });
});
