import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, it, mock } from "node:test";
import { DeadlockError, TimeoutError } from "coord-sdk";
import {
  aborted,
  beginWithFormerRule,
  client,
  crash,
  logs,
  parked,
  result,
  script,
  scripted,
  start,
  until,
} from "./harness.mjs";

const ONE_ATTEMPT = { maxAttempts: 1 };
const finish = (run) => run.result({ timeoutMs: 30_000 });
const fail = () => Promise.reject(new Error("broken"));

async function isFree(name) {
  try {
    await (await client.lock(name, { waitMs: 0 })).release();
    return true;
  } catch (error) {
    if (error instanceof TimeoutError) return false;
    throw error;
  }
}

/** Starts a handler, and returns its run once the worker has stopped its first execution. */
async function suspended(handler) {
  let signal;
  const run = await start((ctx, n) => ((signal ??= ctx.abortSignal), handler(ctx, n)));
  await until(() => signal?.aborted);
  return run;
}

describe("ctx.lock", { concurrency: true }, () => {
  it("loses no update when runs and branches retry and sleep inside the block", async () => {
    const name = randomUUID();
    let count = 0;
    const add = (ctx, branch) =>
      ctx.lock(name, async () => {
        const seen = await ctx.step(`read ${branch}`, () => count);
        await ctx.sleep(`nap ${branch}`, 60);
        return ctx.step(`write ${branch}`, (value) => (ctx.attempt === 1 ? fail() : (count = value)), seen + 1);
      });
    await Promise.all([1, 2, 3].map(() => result((ctx) => Promise.all([add(ctx, "a"), add(ctx, "b")]))));
    assert.equal(count, 6);
  });

  it("keeps the lock through a suspension, and renews its token", async () => {
    const [name, grants] = [randomUUID(), []];
    const run = await suspended(async (ctx) => {
      const stale = await ctx.lock(name, async (grant) => {
        grants.push(grant);
        await ctx.waitFor("go");
        await ctx.step("write", () => client.put(name, "new", { fence: grant }));
        return ctx.step("stale", () => client.put(name, "old", { fence: grants[0] }).catch((error) => error.reason));
      });
      return [stale, await ctx.step("after", isFree, name)];
    });
    assert.equal(await isFree(name), false);
    await run.signal("go");
    assert.deepEqual(await finish(run), ["STALE_FENCING_TOKEN", true]);
    assert.equal((await client.get(name)).value.toString(), "new");
  });

  it("admits readers together, and no writer", async () => {
    const name = randomUUID();
    const read = (ctx, body) => ctx.lock(name, { shared: true, waitMs: 0 }, body);
    assert.equal(await result((ctx) => read(ctx, () => read(ctx, () => ctx.step("free", isFree, name)))), false);
  });

  for (const waitMs of [0, 100]) {
    it(`asks again in the attempt after a timeout of ${waitMs} ms`, async () => {
      const held = await client.lock(randomUUID());
      const errors = [];
      const value = await result(async (ctx) => {
        if (ctx.attempt === 2) await held.release();
        return ctx
          .lock(held.name, { waitMs }, () => ctx.attempt)
          .catch((error) => (errors.push(error), Promise.reject(error)));
      });
      assert.deepEqual([value, errors[0] instanceof TimeoutError], [2, true]);
    });
  }

  it("replays a timeout that the handler has acted on", async () => {
    const held = await client.lock(randomUUID());
    const value = await result(async (ctx, n) => {
      const outcome = await ctx.lock(held.name, { waitMs: 0 }, () => "locked").catch((error) => error.name);
      await ctx.step("free", () => held.release());
      crash(n);
      return outcome;
    });
    assert.equal(value, "TimeoutError");
  });

  it("releases the lock before the call after a caught error, which is then final", async () => {
    const [name, write, seen] = [randomUUID(), mock.fn(fail), []];
    const running = result(async (ctx) => {
      try {
        await ctx.lock(name, () => ctx.step("write", write));
      } finally {
        seen.push(await ctx.step("after", isFree, name));
      }
    });
    await assert.rejects(running, /broken/);
    assert.deepEqual([write.mock.callCount(), seen], [1, [true, true, true]]);
  });

  it("takes the lock again when a retry repeats the whole block", async () => {
    const name = randomUUID();
    const value = await result(async (ctx, n) => {
      beginWithFormerRule(n); // otherwise the block makes the failure final
      const error = await ctx.step("first", () => (ctx.attempt < 3 ? fail() : null)).catch((error) => error);
      return ctx
        .lock(name, async () => {
          const found = await ctx.step("inside", async () => [ctx.attempt, await isFree(name)]);
          if (ctx.attempt === 1) throw error; // the block keeps its lock
          return found;
        })
        .then((found) => (error ? Promise.reject(error) : found));
    });
    assert.deepEqual(value, [3, false]);
  });

  it("holds the lock until a step that the block has left behind ends", async () => {
    const name = randomUUID();
    let hasLeft = false;
    const value = await result(async (ctx) => {
      let slow;
      await ctx.lock(name, () => void (slow = ctx.step("slow", () => until(() => hasLeft).then(() => isFree(name)))));
      await ctx.step("next", () => (hasLeft = true));
      return [await slow, await ctx.step("after", isFree, name)];
    });
    assert.deepEqual(value, [false, true]);
  });

  it("aborts and awaits a step under the lock before the task ends", async () => {
    const [name, seen] = [randomUUID(), []];
    const slow = async (signal) => (seen.push("started"), await aborted(signal), seen.push(await isFree(name)));
    await result((ctx) =>
      Promise.race([
        ctx.lock(name, () => ctx.step("slow", () => slow(ctx.abortSignal))),
        ctx.step("fast", () => until(() => seen.length)),
      ]),
    );
    assert.deepEqual([seen, await isFree(name)], [["started", false], true]);
  });

  it("parks a new call inside a block that was released", async () => {
    const [name, added] = [randomUUID(), mock.fn()];
    const run = await start(async (ctx, n) => {
      await ctx.lock(name, () => (n === 1 ? null : ctx.step("added", added)));
      crash(n);
    });
    assert.match(await parked(run), /no longer holds lock .* --rerun/);
    assert.equal(added.mock.callCount(), 0);
  });

  it("releases the lock of a block that the code no longer has", async () => {
    const name = randomUUID();
    const run = await suspended((ctx, n) => (n === 1 ? ctx.lock(name, () => crash(n)) : ctx.sleep("long", 3_600_000)));
    await until(() => isFree(name));
    await run.cancel();
  });

  it("fails a child that waits for its parent's lock", async () => {
    const name = randomUUID();
    const child = script((ctx) => ctx.lock(name, () => "locked").catch((error) => error instanceof DeadlockError));
    assert.equal(await result((ctx) => ctx.lock(name, () => ctx.call("child", scripted, child))), true);
  });

  it("rejects mistakes", async () => {
    const name = randomUUID();
    for (const [handler, message] of [
      [(ctx) => ctx.lock(name), /needs a function/],
      [(ctx) => ctx.lock(name, { timeoutMs: 1 }, () => 1), /unknown option "timeoutMs"/],
      [(ctx) => ctx.lock(name, { shared: "yes" }, () => 1), /shared must be true or false/],
      [(ctx) => ctx.lock("n".repeat(300), () => 1), /PermanentError: lock "n+" cannot be requested/],
      [(ctx) => ctx.lock(name, (grant) => grant.fencingToken), /outside a step/],
      [(ctx) => ctx.step("outer", () => ctx.lock(name, () => 1)), /is inside step outer/],
    ]) {
      await assert.rejects(result(handler, ONE_ATTEMPT), message);
    }
  });

  it("is recommended to a handler that holds a session's lock around a durable call", async () => {
    const warnings = () => logs.filter((line) => line.includes("Use ctx.lock"));
    const [inner, outer] = [randomUUID(), randomUUID()];
    await result(async (ctx) => {
      await ctx.step("whole", () => client.lock(inner).then((lock) => lock.release()));
      await ctx.now("between");
      const lock = await client.lock(outer);
      await ctx.now("first");
      await ctx.now("second");
      await lock.release();
    });
    assert.equal(warnings().length, 1);
    assert.match(warnings()[0], new RegExp(`holds lock "${outer}" from client.lock around step first`));
  });
});
