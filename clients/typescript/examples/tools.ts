// The tools that the Python planner in examples/mixed/ calls: `scripts/example mixed`.
import { randomInt } from "node:crypto";
import { appendFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";

import { Client, UnknownOutcomeError, Worker, task } from "coord-sdk";

interface Quote {
  item: string;
  supplier: string;
  cents: number;
}

const quote = task(
  { name: "quote", queue: "tools" },
  async (ctx, { item, supplier }: Omit<Quote, "cents">): Promise<Quote> => {
    const cents = await ctx.step("price", () => randomInt(100, 1000));
    return { item, supplier, cents };
  },
);

const order = task({ name: "order", queue: "tools" }, async (ctx, accepted: Quote) => {
  // Suppliers accept idempotency keys, so a step that runs again places no second order.
  await ctx.step("place", () => send("orders", { key: ctx.idempotencyKey, ...accepted }));
  // The mail server does not, so the receipt is an effect: it is sent at most once.
  try {
    await ctx.once("receipt", () => send("mail", accepted));
    return { ...accepted, receipt: "sent" };
  } catch (error) {
    if (!(error instanceof UnknownOutcomeError)) throw error;
    return { ...accepted, receipt: "unknown" };
  }
});

/** Stands in for a request to another system, which logs it and takes a moment to respond. */
async function send(system: string, request: object): Promise<void> {
  const log = join(process.env.CHAOS_DIR ?? ".", `${system}.jsonl`);
  await appendFile(log, `${JSON.stringify(request)}\n`);
  await delay(200);
}

const client = new Client();
await new Worker(client, { tasks: [quote, order], slots: 20, leaseMs: 3000 }).run();
await client.close();
