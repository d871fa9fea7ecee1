// Ordinary programs that must stop instead of returning a wrong result, and similar ones that must continue.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, it, mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { client, crash, parked, result, start, until } from "./harness.mjs";

const nothing = () => null;

describe("calls with the same name and arguments", { concurrency: true }, () => {
  const forbidden = mock.fn();
  const edits = {
    "an effect is inserted earlier": async (ctx, n) => {
      if (n > 1) await ctx.once("charge", forbidden);
      await ctx.step("quote", nothing);
      await ctx.once("charge", n > 1 ? forbidden : nothing);
    },
    "a step is inserted directly before": async (ctx, n) => {
      if (n > 1) await ctx.step("load", forbidden);
      await ctx.step("load", n > 1 ? forbidden : nothing);
      await ctx.once("pay", nothing);
    },
    "the first is removed, and the handler returns": async (ctx, n) => {
      if (n === 1) await ctx.step("load", () => "limit");
      await ctx.step("load", () => "price");
    },
    "the first is removed, and a new effect follows": async (ctx, n) => {
      if (n === 1) await ctx.step("load", () => "limit");
      await ctx.step("load", () => "price");
      if (n > 1) await ctx.once("pay", forbidden);
    },
    "two change places": async (ctx, n) => {
      for (const account of n === 1 ? ["a", "b"] : ["b", "a"]) {
        await ctx.step(`open ${account}`, nothing);
        await ctx.step("load", () => account);
      }
    },
  };
  for (const [edit, handler] of Object.entries(edits)) {
    it(`parks if ${edit}`, async () => {
      const run = await start((ctx, n) => handler(ctx, n).then(() => crash(n)));
      assert.match(await parked(run), /has the same name and arguments/);
      assert.equal(forbidden.mock.callCount(), 0);
    });
  }

  it("continues a loop to which a step of another name was added", async () => {
    const value = await result(async (ctx, n) => {
      const values = [];
      for (const round of [1, 2, 3]) {
        if (n > 1) await ctx.step("log", nothing);
        values.push(await ctx.once("pay", () => round * n));
        if (round === 2) crash(n);
      }
      return values;
    });
    assert.deepEqual(value, [1, 2, 6]);
  });
});

describe("a wait that the handler has passed", { concurrency: true }, () => {
  /** Sends two signals, and returns once the first wait has consumed one. */
  const send = (ctx, wait) =>
    ctx.step("send", async () => {
      for (const value of [1, 2]) await client.run(ctx.taskId).signal("m", value, { id: String(value) });
      await until(() => wait.hasEnded);
    });
  const listen = (ctx) => {
    const promise = ctx.waitFor("m");
    // This observes the promise without awaiting it.
    Promise.prototype.then.call(promise, () => (promise.hasEnded = true));
    return promise;
  };

  it("parks if it has consumed the signal of a later wait", async () => {
    const run = await start(async (ctx) => {
      const wait = listen(ctx);
      await Promise.race([wait, ctx.step("quick", nothing)]);
      await send(ctx, wait);
      return ctx.waitFor("m");
    });
    assert.match(await parked(run), /has consumed one after the handler had moved on/);
  });

  it("parks if it has lost against a plain timer", async () => {
    const run = await start(async (ctx) => {
      await Promise.race([ctx.waitFor("m"), sleep(20)]);
      return ctx.waitFor("m");
    });
    assert.match(await parked(run), /is still pending/);
  });

  const correct = {
    "is awaited again": async (ctx, wait) => {
      await Promise.race([wait, ctx.step("quick", nothing)]);
      await send(ctx, wait);
      return [await wait, await ctx.waitFor("m")];
    },
    "is awaited only later": async (ctx, wait) => {
      await ctx.step("quick", nothing);
      await send(ctx, wait);
      return [await wait, await ctx.waitFor("m")];
    },
    "belongs to a branch that listens": async (ctx, wait) => {
      const listening = wait.then(async (first) => [first, await ctx.waitFor("m")]);
      await ctx.step("quick", nothing);
      await send(ctx, wait);
      return listening;
    },
    "is joined with one step": async (ctx, wait) => [
      (await Promise.all([wait, send(ctx, wait)]))[0],
      await ctx.waitFor("m"),
    ],
  };
  for (const [name, handler] of Object.entries(correct)) {
    it(`continues if it ${name}`, async () => {
      const value = await result((ctx, n) => handler(ctx, listen(ctx)).finally(() => crash(n)));
      assert.deepEqual(value, [1, 2]);
    });
  }
});

describe("handlers", { concurrency: true }, () => {
  it("does not continue after a rejected approval", async () => {
    const pay = mock.fn();
    const run = await start(async (ctx) => {
      await ctx.approval("pay", 100);
      await ctx.once("pay", pay);
    });
    await until(() =>
      run.decide("pay", { approved: false, by: "dana", reason: "too much" }).then(
        () => true,
        (error) => assert.match(error.reason, /NOT_PENDING/),
      ),
    );
    await assert.rejects(run.result(), /ApprovalRejectedError: approval "pay" was rejected by dana: too much/);
    assert.equal(pay.mock.callCount(), 0);
  });

  it("does not give the idempotency key of one step to the queued work of another", async () => {
    const jobs = [];
    const work = async () => {
      await until(() => jobs.length === 2);
      for (const job of jobs) job();
    };
    const queued = (action) =>
      new Promise((resolve) => {
        if (jobs.push(() => resolve((async () => action())())) === 1) work();
      });
    await assert.rejects(
      result((ctx) => Promise.all(["a", "b"].map((name) => ctx.step(name, () => queued(() => ctx.idempotencyKey))))),
      /before any await or callback/,
    );
  });

  it("does not complete without the effects of branches that it has not awaited", async () => {
    const run = await start((ctx) =>
      [1, 2].forEach(async (order) => {
        await ctx.step("quote", nothing, order);
        await ctx.once("pay", nothing, order);
      }),
    );
    assert.match(await parked(run), /without awaiting the branch that calls effect pay/);
  });

  it("neither acts nor returns past an approval that it has not awaited", async () => {
    const pay = mock.fn();
    const forgetful = [
      (ctx) => ctx.approval("refund", 5) && ctx.once("pay", pay),
      (ctx) => ctx.approval("refund", 5) && ctx.step("pay", pay),
      (ctx) => (ctx.approval("refund", 5) ? "approved" : "rejected"),
    ];
    for (const handler of forgetful)
      assert.match(await parked(await start(handler)), /without awaiting approval "refund"/);
    assert.equal(pay.mock.callCount(), 0);
  });

  it("runs other calls alongside approvals that it awaits", async () => {
    const run = await start(async (ctx) => {
      await Promise.all([ctx.approval("a", 1), ctx.once("notify", nothing)]);
      const paid = [];
      for (const approval of ["b", "c"].map((name) => ctx.approval(name, 1))) {
        paid.push(await ctx.once("pay", (by) => by, (await approval).by));
      }
      return paid;
    });
    for (const name of ["a", "b", "c"]) {
      await until(() =>
        run.decide(name, { approved: true, by: name }).then(
          () => true,
          (error) => assert.equal(error.reason, "APPROVAL_NOT_PENDING"),
        ),
      );
    }
    assert.deepEqual(await run.result({ timeoutMs: 30_000 }), ["b", "c"]);
  });

  it("is not suspended while it waits for a lock", async () => {
    const name = randomUUID();
    await client.lock(name).then((held) => setTimeout(() => held.release(), 1_000));
    const locking = () => client.lock(name).then(() => "locked");
    assert.equal(await result((ctx) => Promise.race([ctx.waitFor("cancel"), locking()])), "locked");
  });

  it("rejects misspelled options", async () => {
    await assert.rejects(start(nothing, { idempotency_key: "a" }), /unknown option "idempotency_key"/);
    await assert.rejects(client.put("key", "value", { lock: {} }), /unknown option "lock"/);
    await assert.rejects(client.run("t1").signal("m", 1, { signalId: "a" }), /unknown option "signalId"/);
    for (const handler of [(ctx) => ctx.approval("a", 1, { role: "cfo" }), (ctx) => ctx.waitFor("m", { timeout: 1 })]) {
      await assert.rejects(result(handler, { maxAttempts: 1 }), /unknown option/);
    }
  });

  it("keeps the task's option if a submission leaves it undefined", async () => {
    assert.equal(await result(() => "served", { queue: undefined }), "served");
  });
});

describe("a secret of the environment", () => {
  const token = (process.env.SHOP_TOKEN = "made-up/7f3a9c2e51d04b86=");
  const key = (process.env.PUBLISHABLE_KEY = "made-up-0123456789-public");
  const url = (process.env.TOKEN_URL = "https://login.example/oauth2/token");
  process.env.AGENTNODE_PUBLIC_VARIABLES = "OTHER,PUBLISHABLE_KEY";

  it("is masked in a step's error, in the first execution as in a replay", async () => {
    const seen = [];
    await result(async (ctx, n) => {
      const error = await ctx
        .step("fetch", () => {
          throw Object.assign(new Error(`${url}?key=${encodeURIComponent(token)}`, { cause: token }), { token, key });
        })
        .catch((caught) => caught);
      seen.push([error.message, error.cause.message, error.details.token, error.details.key]);
      await ctx.step("alert", nothing);
      crash(n);
    });
    const masked = [`${url}?key=[secret SHOP_TOKEN]`, "[secret SHOP_TOKEN]", "[secret SHOP_TOKEN]", key];
    assert.deepEqual(seen, [masked, masked]);
  });

  it("is masked in a task's error", async () => {
    const failed = result(() => Promise.reject(new Error(`bad ${token}`)), { maxAttempts: 1 });
    await assert.rejects(failed, /Error: bad \[secret SHOP_TOKEN\]/);
  });
});
