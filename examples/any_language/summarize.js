#!/usr/bin/env node
// Summarizes a text and streams the summary. If the worker crashes, the next one replays the recorded
// step instead of running it again:
//
//   agentnode exec --dialogue --queues texts -- node examples/any_language/summarize.js
//   coord task submit --queue texts --payload '"one two three"' --wait
const input = require("node:readline").createInterface({ input: process.stdin });
const lines = input[Symbol.asyncIterator]();

const receive = async () => JSON.parse((await lines.next()).value);
const tell = (report) => process.stderr.write(`@agentnode ${JSON.stringify(report)}\n`);

async function step(name, run) {
  tell({ step: name });
  let answer = await receive();
  if (answer.run) {
    tell({ step: name, outcome: await run() });
    answer = await receive();
  }
  if (answer.error) throw new Error(answer.error);
  return answer.outcome;
}

async function main() {
  const task = await receive();
  const words = await step("split", async () => task.payload.split(/\s+/)); // call a model here
  for (const word of words) tell({ emit: `${word[0]} ` });
  console.log(JSON.stringify(words.map((word) => word[0]).join("")));
  input.close();
}

main().catch((error) => {
  console.error(error.message);
  process.exit(1);
});
