// The compiler checks this file. It never runs.
import { Client, Worker, task } from "coord-sdk";

const add = task({ name: "add" }, (_ctx, input: { a: number; b: number }) => input.a + input.b);
const remote = task<string, string[]>({ name: "remote" });
const parent = task({ name: "parent" }, async (ctx) => {
  const sum: number = await ctx.call("sum", add, { a: 1, b: 2 });
  // @ts-expect-error The argument must fit the function.
  await ctx.step("repeat", (count: number) => "x".repeat(count), "3");
  // @ts-expect-error The input must fit the task.
  await ctx.spawn("remote", remote, sum);
  const length: number = await ctx.retrying({ maxAttempts: 5 }, () => ctx.step("length", () => 1));
  // @ts-expect-error The option is called maxAttempts.
  await ctx.retrying({ attempts: 5 }, () => ctx.now("now"));
  const token: string = await ctx.lock("a", { shared: true }, (grant) => ctx.step("b", () => `${grant.fencingToken}`));
  // @ts-expect-error The option is called waitMs.
  await ctx.lock(token, { timeoutMs: 5 }, () => ctx.now("now"));
  return sum + length;
});

const client = new Client();
new Worker(client, { tasks: [add, parent] });
export const words: string[] = await (await client.submit(remote, "text")).result();
// @ts-expect-error A field is missing.
await client.submit(add, { a: 1 });
// @ts-expect-error The result is a number.
export const text: string = await (await client.submit(parent, undefined)).result();
