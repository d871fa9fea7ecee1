// Random concurrent programs, on workers that are stopped without a drain again and again.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, StepError, UnknownOutcomeError, Worker, task } from "coord-sdk";

const RUNS = Number(process.env.RUNS ?? 20);
const queue = randomUUID();
const traces = new Map();
const effects = [];
const echo = task({ name: "echo", queue }, (_, input) => input);

async function call(ctx, kind, id) {
  const work = () => sleep(Math.random() * 40, id);
  if (kind === 0) return ctx.sleep("same", Math.random() * 120).then(() => id);
  if (kind === 1) return ctx.call("same", echo, id);
  if (kind === 2) {
    const effect = ctx.once("same", () => (effects.push(id), work()));
    return effect.catch((error) => (error instanceof UnknownOutcomeError ? id : Promise.reject(error)));
  }
  if (kind === 3) {
    const failing = ctx.step("same", () => work().then(() => Promise.reject(new Error(id))));
    return failing.catch((error) => error instanceof StepError && error.message);
  }
  return ctx.step("same", work);
}

const program = task({ name: "program", queue, maxAttempts: 1 }, async (ctx, seed) => {
  const trace = [];
  traces.set(ctx.taskId, [...(traces.get(ctx.taskId) ?? []), trace]);
  // The branches share the generator, so every call depends on the order of all earlier outcomes.
  const next = async () => {
    seed = (seed * 48_271) % 2_147_483_647;
    const id = `${ctx.taskId} ${seed}`;
    assert.equal(await call(ctx, seed % 6, id), id);
    trace.push(id);
  };
  const branch = async () => {
    for (let round = 0; round < 3; round++) await Promise.race([next(), next()]);
  };
  await Promise.all([branch(), branch(), branch()]);
});

it("continues every run exactly where it was", async () => {
  const client = new Client();
  const logs = [];
  const runs = await Promise.all(Array.from({ length: RUNS }, (_, index) => client.submit(program, index + 1)));
  let isDone = false;
  const results = Promise.all(runs.map((run) => run.result({ timeoutMs: 150_000 }))).finally(() => (isDone = true));
  results.catch(() => undefined);
  for (let round = 0; !isDone; round++) {
    const worker = new Worker(client, { tasks: [program, echo], drainMs: 0, log: (line) => logs.push(line) });
    const running = worker.run();
    const enough = effects.length + RUNS / 2;
    while (!isDone && (round >= 3 || effects.length < enough)) await sleep(5);
    worker.stop();
    await running;
  }
  await results.finally(() => client.close()).catch((error) => assert.fail(`${error}\n${logs.join("\n")}`));
  assert.equal(new Set(effects).size, effects.length);
  assert.ok([...traces.values()].flat().length > 2 * RUNS);
  for (const executions of traces.values()) {
    for (const trace of executions) assert.deepEqual(trace, executions.at(-1).slice(0, trace.length));
  }
});
