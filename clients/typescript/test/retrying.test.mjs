import assert from "node:assert/strict";
import { describe, it, mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PermanentError, StepError } from "coord-sdk";
import { nextBackoff } from "../dist/retrying.js";
import { aborted, crash, parked, result, start, until } from "./harness.mjs";

const FAST = { backoffInitialMs: 1 };
// The task must suspend before this backoff expires, which takes several requests.
const SUSPENDING = { backoffInitialMs: 6_000, backoffMaxMs: 6_000 };
const ONE_ATTEMPT = { maxAttempts: 1 };

/** Returns a function that fails a number of times, and then returns the number of its call. */
function flaky(failures, type = Error) {
  const fn = mock.fn(() => {
    const number = ++fn.count;
    if (number <= failures) throw new type(`failure ${number}`);
    return number;
  });
  fn.count = 0;
  return fn;
}

describe("retrying", { concurrency: true }, () => {
  it("gives each try its own timeout and abort signal, and replays the last failure", async () => {
    const signals = [];
    const value = await result(async (ctx, n) => {
      const hang = () => new Promise(() => signals.push(ctx.abortSignal));
      const error = await ctx.retrying({ ...FAST, timeoutMs: 20 }, () => ctx.step("hang", hang)).catch((one) => one);
      await ctx.once("give up", () => null);
      crash(n);
      return [error.type, error.message, ctx.abortSignal.aborted];
    });
    assert.deepEqual(value, ["TimeoutError", "step hang timed out after 20 ms", false]);
    assert.deepEqual(
      [...new Set(signals)].map((one) => one.reason.name),
      Array(3).fill("TimeoutError"),
    );
  });

  it("waits under a lock for the try that has timed out, and discards its value", async () => {
    const seen = [];
    const value = await result((ctx) => {
      const work = async () => {
        if (seen.push("begin") > 1) return "second";
        await aborted(ctx.abortSignal);
        await sleep(300); // it is slow to stop
        return seen.push("end");
      };
      return ctx.lock(ctx.taskId, () => ctx.retrying({ ...FAST, timeoutMs: 20 }, () => ctx.step("work", work)));
    });
    assert.deepEqual([value, seen], ["second", ["begin", "end", "begin"]]);
  });

  it("repeats only the failed step, with its own count and the same idempotency key", async () => {
    const [first, second, keys] = [flaky(2), flaky(2), []];
    const value = await result(
      (ctx) =>
        ctx.retrying(FAST, async () => [
          await ctx.step("call", () => (keys.push(ctx.idempotencyKey), first())),
          await ctx.step("call", () => (keys.push(ctx.idempotencyKey), second())),
        ]),
      ONE_ATTEMPT,
    );
    assert.deepEqual(value, [3, 3]);
    assert.deepEqual(keys, [...Array(3).fill(keys[0]), ...Array(3).fill(keys[3])]);
    assert.notEqual(keys[0], keys[3]);
  });

  it("gives the handler the last failure, which is final once it is compensated", async () => {
    const [ship, refund, seen] = [flaky(4), mock.fn(), []];
    const running = result(async (ctx) => {
      try {
        await ctx.retrying({ ...FAST, maxAttempts: 4 }, () => ctx.step("ship", ship));
      } catch (error) {
        seen.push(error instanceof StepError && error.message);
        await ctx.once("refund", refund);
        throw error;
      }
    });
    await assert.rejects(running, /failure 4/);
    assert.deepEqual([ship.count, refund.mock.callCount(), seen], [4, 1, Array(3).fill("failure 4")]);
  });

  it("starts a new count in the task's next attempt", async () => {
    const work = flaky(5);
    const value = await result(async (ctx) => [await ctx.retrying(FAST, () => ctx.step("work", work)), ctx.attempt]);
    assert.deepEqual(value, [6, 2]);
  });

  it("suspends the task during a backoff, and keeps the count and the delay", async () => {
    const [work, signals, times] = [flaky(9), new Set(), []];
    const value = await result(async (ctx) => {
      const timed = () => (signals.add(ctx.abortSignal), times.push(performance.now()), work());
      const retried = ctx.retrying(SUSPENDING, () => ctx.step("work", timed));
      return [await retried.catch((error) => error.message), ctx.attempt];
    });
    assert.deepEqual(value, ["failure 3", 1]);
    assert.equal(signals.size, 3);
    // The worker only estimates cluster time.
    assert.ok(times[1] - times[0] > 3_000 && times[2] - times[1] > 3_000, String(times));
  });

  it("doubles the delay up to its maximum, and adds at most a fifth", () => {
    const policy = { maxAttempts: 5, backoffInitialMs: 100, backoffMaxMs: 500 };
    const failure = { types: ["Error"], message: "", stack: "", details: {} };
    let backoff;
    for (const ms of [100, 200, 400, 500]) {
      backoff = nextBackoff(policy, backoff, failure, 7_000);
      assert.ok(ms <= backoff.deadline - 7_000 && backoff.deadline - 7_000 <= ms * 1.2, String(backoff.deadline));
    }
    assert.equal(nextBackoff(policy, backoff, failure, 7_000), undefined);
  });

  it("continues a backoff after a signal has woken the task", async () => {
    const [work, signals] = [flaky(1), []];
    const run = await start((ctx) => {
      signals.push(ctx.abortSignal);
      const retried = ctx.retrying({ backoffInitialMs: 60_000 }, () => ctx.step("work", work));
      return Promise.race([retried, ctx.waitFor("first").then(() => ctx.waitFor("second"))]);
    });
    await aborted(await until(() => signals[0]));
    await run.signal("first");
    await aborted(await until(() => signals[1]));
    await run.signal("second", "stop");
    assert.deepEqual([await run.result(), work.count], ["stop", 1]);
  });

  it("keeps the count when another branch fails the attempt", async () => {
    const [work, other] = [flaky(9), flaky(1)];
    const value = await result(async (ctx) => {
      const retried = ctx.retrying({ backoffInitialMs: 200 }, () => ctx.step("work", work));
      const failing = ctx.step("other", () => until(() => work.count).then(other));
      return Promise.all([retried.catch((error) => error.message), failing]);
    });
    assert.deepEqual(value, ["failure 3", 2]);
  });

  it("retries neither a permanent error nor an effect", async () => {
    const [step, effect] = [flaky(1, class extends PermanentError {}), flaky(1)];
    const value = await result((ctx) =>
      ctx.retrying(FAST, async () => [
        await ctx.step("step", step).catch((error) => error instanceof PermanentError),
        await ctx.once("effect", effect).catch((error) => error.message),
      ]),
    );
    assert.deepEqual([value, step.count, effect.count], [[true, "failure 1"], 1, 1]);
  });

  it("applies the innermost block, and none to other branches or after it", async () => {
    const steps = Object.fromEntries(["inner", "outer", "sibling", "after"].map((name) => [name, flaky(9)]));
    await result(async (ctx) => {
      const run = (name) => ctx.step(name, steps[name]).catch(() => null);
      const shared = ctx.step("shared", () => sleep(5));
      const block = ctx.retrying({ ...FAST, maxAttempts: 4 }, async () => {
        await shared;
        await ctx.retrying({ ...FAST, maxAttempts: 2 }, () => run("inner"));
        await run("outer");
      });
      await Promise.all([block, shared.then(() => run("sibling"))]);
      await run("after");
    }, ONE_ATTEMPT);
    assert.deepEqual(
      Object.values(steps).map((one) => one.count),
      [2, 4, 1, 1],
    );
  });

  it("replays concurrent steps of one name in the order of their last attempts", async () => {
    const [steps, seen] = [[flaky(2), flaky(0), flaky(1)], []];
    await result(async (ctx) => {
      const order = [];
      const branch = async (work) => order.push(await ctx.step("next", (one) => one, await ctx.step("work", work)));
      await ctx.retrying({ backoffInitialMs: 60 }, () => Promise.all(steps.map(branch)));
      seen.push(order);
      crash(ctx.attempt);
    });
    assert.deepEqual(seen[0].toSorted(), [1, 2, 3]);
    assert.deepEqual(seen, [seen[0], seen[0]]);
  });

  for (const edit of ["added", "removed"]) {
    it(`replays a succeeded step after its block is ${edit}`, async () => {
      const [work, pay] = [flaky(edit === "added" ? 0 : 2), mock.fn((amount) => amount)];
      const value = await result(async (ctx) => {
        const step = () => ctx.step("work", () => ctx.idempotencyKey && work());
        const hasBlock = (ctx.attempt === 1) === (edit === "removed");
        const paid = await ctx.once("pay", pay, await (hasBlock ? ctx.retrying(FAST, step) : step()));
        crash(ctx.attempt);
        return paid;
      });
      assert.deepEqual([value, pay.mock.callCount()], [work.count, 1]);
      assert.equal(work.count, edit === "added" ? 1 : 3);
    });
  }

  it("runs a step once more if its block is removed during the backoff", async () => {
    const work = flaky(1);
    const value = await result((ctx, n) => {
      const step = () => ctx.step("work", work);
      return n === 1 ? ctx.retrying(SUSPENDING, step) : step();
    }, ONE_ATTEMPT);
    assert.equal(value, 2);
  });

  for (const [edit, name, amount, reason] of [
    ["renamed", "pay", 1, /step pay is new, and step charge was skipped/],
    ["given other arguments", "charge", 2, /step charge has other arguments/],
  ]) {
    it(`parks if a step that has sent its key is ${edit} during the backoff`, async () => {
      const work = flaky(1);
      const run = await start((ctx, n) => {
        const charge = () => ctx.idempotencyKey && work();
        const step = () => (n === 1 ? ctx.step("charge", charge, 1) : ctx.step(name, charge, amount));
        return ctx.retrying(SUSPENDING, step);
      });
      assert.match(await parked(run), reason);
      assert.equal(work.count, 1);
    });
  }

  it("does not keep a handler that has returned waiting for a backoff", async () => {
    const work = flaky(9);
    const value = await result((ctx) => {
      ctx.retrying({ backoffInitialMs: 60_000 }, () => ctx.step("work", work)).catch(() => null);
      return "done";
    });
    assert.deepEqual([value, work.count], ["done", 1]);
  });

  it("rejects invalid arguments", async () => {
    for (const [args, message] of [
      [[{ attempts: 3 }, () => 1], /unknown option "attempts": use one of maxAttempts/],
      [[{ maxAttempts: NaN }, () => 1], /maxAttempts must be a whole number/],
      [[{ backoffMaxMs: -1 }, () => 1], /backoffMaxMs must be a whole number/],
      [[() => 1], /needs options and a function/],
      [[{}, Promise.resolve()], /needs options and a function/],
    ]) {
      await assert.rejects(
        result((ctx) => ctx.retrying(...args), ONE_ATTEMPT),
        message,
      );
    }
  });
});
