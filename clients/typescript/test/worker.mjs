// The worker that tests/typescript/ runs as a process. Its first argument is the JSON of its options.
import { execFile } from "node:child_process";
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, Worker, task } from "coord-sdk";

const { queue, ledger, edition = 1, ...options } = JSON.parse(process.argv[2]);
const note = (line) => appendFileSync(ledger, `${line}\n`);
const opened = async (gate) => {
  while (!existsSync(`${ledger}.${gate}`)) await sleep(20);
};
let charges = 0;

const SCRIPT = `trap "" TERM; echo "$1 begins" >>"$0"
while [ -e "$0" ] && [ ! -e "$0.$1" ]; do sleep 0.05; done; echo "$1 ends" >>"$0"`;

/** Runs a shell script until the gate `who` opens. */
async function script(ctx, who, signal) {
  (signal ?? ctx.abortSignal).addEventListener("abort", () => note(`${who} is interrupted`));
  await promisify(execFile)("sh", ["-c", SCRIPT, ledger, who], { signal });
  return "deployed";
}

function timeoutSignal() {
  const controller = new AbortController();
  void opened("timeout").then(() => controller.abort());
  return controller.signal;
}

const deploys = {
  step: (ctx, who) => ctx.step("script", () => script(ctx, who)),
  effect: (ctx, who) => ctx.once("script", () => script(ctx, who)),
  aborted: (ctx, who) => ctx.step("script", () => script(ctx, who, ctx.abortSignal)),
  handler: script,
  child: (ctx, who) => ctx.call("script", task({ name: "script", queue }), who),
  race: (ctx, who) => Promise.race([deploys.step(ctx, who), ctx.step("timeout", opened, "timeout")]),
  timeout: (ctx, who) => ctx.step("script", () => script(ctx, who, timeoutSignal())).catch(() => "timed out"),
};

const handlers = {
  script: deploys.step,
  deploy: (ctx, { who, form }) => ctx.lock(queue, () => deploys[form](ctx, who)),
  echo: (_, input) => input,
  async tour(ctx, { text }) {
    const words = await ctx.step("split", (one) => one.split(" "), text);
    await ctx
      .step("flaky", () => Promise.reject(new RangeError("no luck")))
      .catch(() => ctx.once("mail", () => "sent"));
    await ctx.sleep("pause", 1);
    const count = await ctx.call("count", task({ name: "count", queue: `${queue}-python` }), { words });
    await ctx.approval("publish", { count });
    return { count, approved: true, note: await ctx.waitFor("note") };
  },
  async priced(ctx) {
    const price = await ctx.step("price", (one) => one * 10, edition);
    await ctx.waitFor("go");
    return price;
  },
  async shortened(ctx) {
    if (edition === 1) await ctx.step("load", () => 10);
    const price = await ctx.step("load", () => 20);
    await ctx.waitFor("go");
    return price;
  },
  async extended(ctx) {
    let sum = 0;
    for (let round = 0; round < 2 * edition - 1; round++) sum += await ctx.step("load", () => 5 * edition);
    await ctx.waitFor("go");
    return sum;
  },
  async parent(ctx) {
    return ctx.call("child", task({ name: "fragile", queue, maxAttempts: 1 }), null);
  },
  fragile: () => (existsSync(`${ledger}.fixed`) ? "fixed" : Promise.reject(new Error("broken"))),
  async pay(ctx) {
    await ctx.step("before", () => note("step"));
    await ctx.once("pay", async () => {
      note("effect");
      await opened("pay");
    });
    return "paid";
  },
  async retried(ctx) {
    const charge = async () => {
      note(ctx.idempotencyKey);
      if (edition === 1 && ++charges === 3) await opened("never");
      throw new Error("declined");
    };
    const options = { maxAttempts: 4, backoffInitialMs: 1 };
    return ctx.retrying(options, () => ctx.step("charge", charge)).catch((error) => error.message);
  },
  increment: (ctx, name) =>
    ctx.lock(name, async (grant) => {
      const count = await ctx.step("read", async () => Number((await client.get(name))?.value ?? 0));
      await ctx.waitFor("go");
      await ctx.step("write", (value) => client.put(name, String(value), { fence: grant }), count + 1);
      return count + 1;
    }),
  async incrementUnlocked(ctx, name) {
    const count = await ctx.step("read", async () => Number((await client.get(name))?.value ?? 0));
    await ctx.waitFor("go");
    await ctx.step("write", (value) => client.put(name, String(value)), count + 1);
    return count + 1;
  },
  readsInEffect: (ctx, name) =>
    ctx.lock(name, async () => {
      const value = await ctx.once("read", () => 7);
      await ctx.waitFor("go");
      return ctx.step("write", () => value + 1);
    }),
  crowded(ctx, name) {
    const waiters = Array.from({ length: 16 }, () => ctx.lock(name, () => null));
    return Promise.all([...waiters, ctx.waitFor("begin").then(() => ctx.waitFor("go"))]);
  },
  block(ctx, ms) {
    note("blocking");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, edition === 1 ? ms : 0);
    return [edition, String(ctx.fencingToken)];
  },
  async careless(ctx, how) {
    const failure = () => Promise.reject(new Error(how));
    if (how === "floating") failure();
    if (how === "effect") ctx.once("unawaited", failure);
    if (how === "afterwards")
      opened("afterwards")
        .then(failure)
        .finally(() => note("rejected"));
    const pending = how === "handled later" ? ctx.step("early", failure) : Promise.resolve();
    await ctx.step("work", () => sleep(20));
    return pending.catch(() => null).then(() => "done");
  },
  async talk(ctx) {
    ctx.emit("before");
    await ctx.step("gate", () => opened("talk"));
    ctx.emit("after");
  },
  async listen(_, taskId) {
    const heard = [];
    for await (const event of client.run(taskId).stream()) {
      heard.push(event.data ?? event.type);
      note("heard");
    }
    return heard;
  },
  async direct(_, [signalled, cancelled]) {
    await client.run(cancelled).cancel();
    const run = client.run(signalled);
    await run.pause();
    await run.signal("go", 7);
    await run.resume();
    const heard = [];
    for await (const event of run.stream()) heard.push(event.data);
    return [heard, await run.result()];
  },
  results: (_, ids) => Promise.all(ids.map((id) => client.run(id).result())),
  async load(ctx, id) {
    let sum = 0;
    for (let step = 0; step < 10; step++) {
      sum += await ctx.step("add", (one) => id * one, step);
      if (step === 4) await ctx.step("gate", () => (note(`waiting ${id}`), opened("load")));
    }
    const pay = ctx.once("pay", () => note(`paid ${id}`));
    await pay.catch((error) => (error.name === "UnknownOutcomeError" ? note(`unknown ${id}`) : Promise.reject(error)));
    await ctx.sleep("nap", 200);
    return sum;
  },
};

const client = new Client();
const tasks = Object.entries(handlers).map(([name, handler]) => task({ name, queue, maxAttempts: 1 }, handler));
await new Worker(client, { tasks, ...options }).run();
await client.close();
