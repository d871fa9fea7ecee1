// The worker of `scripts/bench --scenario typescript`. It does the same work as `agent_run` in
// bench/apps/coord_agent.py, and the benchmark verifies its results.
//
//   node bench.ts CORPUS_FILE SLOTS
import { readFileSync } from "node:fs";
import { crc32 } from "node:zlib";

import { Client, Worker, task } from "coord-sdk";

const STEPS = 10;
const [corpusFile = "", slots] = process.argv.slice(2);
const corpus = readFileSync(corpusFile, "utf8");

function think(run: string, step: number, size: number): string {
  const head = `${run} ${String(step)} `;
  const start = crc32(head) % (corpus.length - size);
  return (head + corpus.slice(start, start + size)).slice(0, size);
}

const agentRun = task(
  { name: "agent_run", queue: "agent-run" },
  async (ctx, { run, size }: { run: string; size: number }) => {
    let text = "";
    for (let step = 0; step < STEPS; step++) text = await ctx.step("think", think, run, step, size);
    return text;
  },
);

const client = new Client();
await new Worker(client, { tasks: [agentRun], slots: Number(slots) }).run();
await client.close();
