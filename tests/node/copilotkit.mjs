// CopilotKit's client, in front of the route that docs/guides/chat-front-ends.md shows.
import assert from "node:assert/strict";
import { PNG, asAda, command, eventually, fromGuide, posted, proxy, run } from "./pages.mjs";

const origin = await command("start");
Object.assign(process.env, { COPILOTKIT_TELEMETRY_DISABLED: "true", CHAT_URL: `${origin}/chat/ag-ui` });
const runtimeUrl = `${origin}/api/copilotkit`;
globalThis.fetch = (url, options) => {
  if (!String(url).startsWith(runtimeUrl)) return proxy(url, options);
  const request = new Request(url, options);
  return route[request.method](request);
};
const route = await fromGuide("route.js");
const { CopilotKitCore } = await import("@copilotkit/core");
globalThis.window = {};

const stored = async (id) => (await asAda(`/chat/ag-ui/${id}`)).json();

function brief({ role, content, toolCalls, activityType }) {
  if (Array.isArray(content)) return content.map((one) => one.text ?? one.type).join("+");
  return activityType ?? toolCalls?.[0].function.name ?? (role === "reasoning" ? `(${content})` : content.trim());
}

async function open(id, options = {}) {
  const core = new CopilotKitCore({ runtimeUrl, runtimeTransport: "rest", headers: { cookie: "user=ada" }, ...options });
  const errors = [];
  core.subscribe({ onError: ({ error }) => errors.push(error.message) });
  core.connect?.();
  const agent = await eventually(() => core.getAgent("default") ?? assert.fail("no agent"));
  agent.threadId = id;
  const page = { core, agent, errors, connected: core.connectAgent({ agent }) };
  page.say = async (content) => {
    await page.connected;
    agent.addMessage({ id: crypto.randomUUID(), role: "user", content });
    return core.runAgent({ agent });
  };
  page.again = (index, change = {}) => {
    agent.setMessages([...agent.messages.slice(0, index), { ...agent.messages[index], ...change }]);
    return core.runAgent({ agent });
  };
  page.has = (expected) => eventually(() => assert.deepEqual(agent.messages.map(brief), expected));
  page.shows = async (expected, error) => {
    await eventually(() => assert.deepEqual([agent.isRunning, agent.messages.map(brief)], [false, expected]));
    assert.deepEqual(agent.messages, await stored(id));
    assert.match(errors.splice(0).join(), error ?? /^$/);
  };
  return page;
}

const approver = (result) => ({ tools: [{ name: "buy", type: "human-in-the-loop", handler: async () => result }] });

await run({
  async approvals(id) {
    await (await open(id, approver({ approved: false, reason: "Too dear." }))).say("buy");
    const declined = ["buy", "buy", "The call was not approved. Too dear.", "Not bought."];
    const page = await open(id);
    await page.say("buy");
    await page.shows([...declined, "buy", "buy"]);
    const reloaded = await open(id, approver({ approved: true }));
    await reloaded.shows([...declined, "buy", "buy", '{"approved":true}', "1: buy, buy"]);
  },

  async unseenConversation(id) {
    const messages = [{ id: "m", role: "user", content: "data" }];
    const body = JSON.stringify({ threadId: id, runId: "r", messages });
    await (await asAda("/chat/ag-ui", { method: "POST", body, headers: { "content-type": "application/json" } })).text();
    await (await open(id)).shows(["data", "output", "1: data"]);
    const stranger = await open(id, { headers: {} });
    await stranger.connected;
    assert.deepEqual([stranger.agent.messages, stranger.errors.length > 0], [[], true]);
  },

  async stop(id) {
    const page = await open(id);
    page.say("slow");
    await page.has(["slow", "Wait."]);
    const other = await open(id);
    await other.has(["slow", "Wait."]);
    page.core.stopAgent({ agent: page.agent });
    for (const one of [page, other]) await one.shows(["slow", "Wait."]);
    await page.say("next");
    await page.shows(["slow", "Wait.", "next", "1: slow, next"]);
  },

  async retry(id) {
    let page = await open(id);
    await page.say("flaky");
    await page.shows(["flaky", "count", "1"], /could not finish/);
    await page.again(0);
    await page.shows(["flaky", "count", "1"], /could not finish/);
    page = await open(id);
    await page.shows(["flaky", "count", "1"]);
    await page.again(0);
    await page.shows(["flaky", "count", "1", "1: flaky"]);
  },

  async regenerateAndEdit(id) {
    let page = await open(id);
    await page.say("a");
    await page.say("b");
    await page.again(2);
    const repeat = { method: "POST", body: JSON.stringify(posted.at(-1)), headers: { "content-type": "application/json" } };
    await (await asAda("/chat/ag-ui", repeat)).text();
    await page.shows(["a", "1: a", "b", "3: a, b"]);
    page = await open(id);
    await page.connected;
    await page.again(0);
    await page.shows(["a", "4: a"]);
    await page.again(0, { content: "c" });
    await page.shows(["c", "5: c"]);
  },

  async attachments(id) {
    const page = await open(id);
    const source = { type: "data", value: PNG, mimeType: "image/png" };
    await page.say([{ type: "text", text: "see" }, { type: "image", source, metadata: { filename: "a.png" } }]);
    await page.again(0);
    await page.shows(["see+image", "2: see [a.png 70]"]);
    const download = await asAda(page.agent.messages[0].content[1].source.value);
    assert.equal(Buffer.from(await download.arrayBuffer()).toString("base64"), PNG);
  },

  async browserTools(id) {
    await (await open(id)).say("where");
    const calls = [];
    const handler = async (input) => ({ call: calls.push(input) });
    const page = await open(id, { tools: [{ name: "locate", handler, reconnectBehavior: "resume-pending" }] });
    await page.shows(["where", "locate", '{"call":1}', "locate", '{"call":2}', "{'call': 1} {'call': 2} 1: where"]);
    assert.deepEqual(calls, [{ digits: 1 }, { digits: 2 }]);
  },

  async toolWithoutFollowUp(id) {
    const page = await open(id, { tools: [{ name: "locate", handler: async () => "Oslo", followUp: false }] });
    await page.say("where");
    await page.say("a");
    const ended = "The turn ended before this call had a result. It may have taken effect.";
    await page.shows(["where", "locate", "Oslo", "locate", ended, "a", "1: where, a"]);
  },

  async reasoning(id) {
    const page = await open(id);
    page.say("think");
    await page.has(["think", "(Wrong.)"]);
    await command("release");
    await page.shows(["think", "(Right.)", "1: think"]);
    await page.core.connectAgent({ agent: page.agent });
    await page.core.runAgent({ agent: page.agent });
    await page.shows(["think", "(Right.)", "1: think"]);
    await page.again(0, { content: "a" });
    await page.shows(["a", "2: a"]);
  },

  async suggestions(id) {
    const page = await open(id, { suggestionsConfig: [{ instructions: "Suggest.", available: "after-first-message" }] });
    let hasFinished = false;
    page.core.subscribe({ onSuggestionsFinishedLoading: () => (hasFinished = true) });
    await page.say("a");
    await eventually(() => assert(hasFinished));
    assert.notEqual(posted.at(-1).threadId, id);
    assert.deepEqual(await stored(posted.at(-1).threadId), []);
  },

  async restart(id) {
    const page = await open(id);
    page.say("slow");
    await page.has(["slow", "Wait."]);
    await command("restart");
    await eventually(() => assert.match(page.errors.splice(0).join(), /restarting/));
    await command("release");
    await page.core.runAgent({ agent: page.agent });
    await page.shows(["slow", "Wait. 1: slow"]);
  },
});
