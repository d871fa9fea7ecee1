// React's useChat, with its default options and as docs/guides/chat-front-ends.md configures it.
import assert from "node:assert/strict";
import { JSDOM } from "jsdom";
import { PNG, asAda, command, eventually, fromGuide, posted, proxy, run } from "./pages.mjs";

const { window } = new JSDOM("", { pretendToBeVisual: true });
let resumed = 0;
async function fetch(url, options) {
  const response = await asAda(url, options);
  resumed += url.endsWith("/stream") && options.method === "GET";
  return response;
}
Object.assign(globalThis, { window, document: window.document, fetch });
const { StrictMode, createElement } = await import("react");
const { createRoot } = await import("react-dom/client");
const { useChat } = await import("@ai-sdk/react");
const ai = await import("ai");
const { loadPage, useConversation } = await fromGuide("conversation.js");
await command("start");

const api = "/chat/vercel";
const stored = async (id) => (await fetch(`${api}/${id}`)).json();
const hooks = {
  guide: useConversation,
  stock: (id, { messages }, options) =>
    useChat({
      id,
      messages,
      resume: true,
      transport: new ai.DefaultChatTransport({ api }),
      sendAutomaticallyWhen: (state) =>
        ai.lastAssistantMessageIsCompleteWithApprovalResponses(state) ||
        ai.lastAssistantMessageIsCompleteWithToolCalls(state),
      ...options,
    }),
};

function brief({ type, text, state, output, errorText, mediaType }) {
  if (type === "text") return text.trim();
  return [type, text ?? mediaType ?? errorText ?? JSON.stringify(output) ?? state].filter(Boolean).join(":");
}
const texts = (messages) => messages.map((one) => one.parts.map(brief).join("+"));

async function open(hook, id, more = {}) {
  const loaded = await loadPage(id);
  if (loaded.messages.length) await ai.validateUIMessages({ messages: loaded.messages });
  const page = { finished: 0 };
  const options = { onFinish: ({ isAbort }) => (page.finished += !isAbort), ...more };
  const Page = () => void (page.chat = hooks[hook](id, loaded, options));
  const before = resumed;
  createRoot(document.createElement("div")).render(createElement(StrictMode, null, createElement(Page)));
  await eventually(() => assert(loaded.messages.length ? page.finished : resumed > before));
  page.say = (text, fields) => page.chat.sendMessage({ text, ...fields });
  page.has = (expected, status) =>
    eventually(() => assert.deepEqual([page.chat.status, texts(page.chat.messages)], [status, expected]));
  page.shows = async (expected, status = "ready") => {
    await page.has(expected, status);
    assert.deepEqual(texts(await stored(id)), expected);
  };
  return page;
}

const withEitherHook = {
  async retry(hook, id) {
    let page = await open(hook, id);
    await page.say("flaky");
    await page.shows(["flaky", "tool-count:1"], "error");
    await page.chat.regenerate();
    await page.shows(["flaky", "tool-count:1"], "error");
    page = await open(hook, id);
    await page.shows(["flaky", "tool-count:1"]);
    assert.deepEqual(page.chat.messages[1].metadata, { status: "failed" });
    await page.chat.regenerate();
    await page.shows(["flaky", "tool-count:1+1: flaky"]);
  },

  async regenerateAndEdit(hook, id) {
    let page = await open(hook, id);
    await page.say("data");
    page = await open(hook, id);
    await page.shows(["data", "data-output+1: data"]);
    await page.say("b");
    await page.chat.regenerate();
    await page.shows(["data", "data-output+1: data", "b", "3: data, b"]);
    await page.say("c", { messageId: page.chat.messages[0].id });
    await page.say("d");
    await page.shows(["c", "4: c", "d", "5: c, d"]);
    await page.chat.regenerate({ messageId: page.chat.messages[1].id });
    await page.shows(["c", "6: c"]);
  },

  async attachments(hook, id) {
    let page = await open(hook, id);
    const file = { type: "file", mediaType: "image/png", filename: "a.png", url: `data:image/png;base64,${PNG}` };
    await page.say("see", { files: [file] });
    await page.shows(["file:image/png+see", "1: see [a.png 70]"]);
    page = await open(hook, id);
    const { url } = page.chat.messages[0].parts[0];
    assert.equal(Buffer.from(await (await fetch(url)).arrayBuffer()).toString("base64"), PNG);
    assert.equal((await proxy(url)).status, 403);
    await page.chat.regenerate();
    await page.shows(["file:image/png+see", "2: see [a.png 70]"]);
  },

  async approvals(hook, id) {
    let page = await open(hook, id);
    await page.say("buy");
    await page.say("no");
    const dropped = ["buy", "tool-buy:The turn ended before this call had a result.", "no", "1: buy, no"];
    await page.shows(dropped);
    await page.say("buy");
    page = await open(hook, id);
    await page.chat.addToolApprovalResponse({ id: page.chat.messages.at(-1).parts[0].approval.id, approved: true });
    await page.shows([...dropped, "buy", 'tool-buy:{"approved":true}+2: buy, no, buy']);
  },

  async browserTools(hook, id) {
    const calls = [];
    const page = await open(hook, id, {
      onToolCall({ toolCall: { toolName, toolCallId, input } }) {
        const outcome = calls.push(input) === 1 ? { output: { city: "Oslo" } } : { state: "output-error", errorText: "off" };
        page.chat.addToolOutput({ tool: toolName, toolCallId, ...outcome });
      },
    });
    await page.say("where");
    const expected = ["where", `tool-locate:{"city":"Oslo"}+tool-locate:off+{'city': 'Oslo'} off 1: where`];
    await page.shows(expected);
    assert.deepEqual(calls, [{ digits: 1 }, { digits: 2 }]);
    await (await open(hook, id, { onToolCall: assert.fail })).shows(expected);
  },

  async reasoning(hook, id) {
    const page = await open(hook, id);
    page.say("think");
    await page.has(["think", "reasoning:Wrong."], "streaming");
    await command("release");
    await page.shows(["think", "reasoning:Right.+1: think"]);
  },
};

await run({
  ...Object.fromEntries(
    Object.keys(hooks).flatMap((hook) =>
      Object.entries(withEitherHook).map(([name, scenario]) => [`${hook}-${name}`, (id) => scenario(hook, id)]),
    ),
  ),

  async lastMessageOnly(id) {
    const prepareSendMessagesRequest = ({ id, messages }) => ({ body: { message: messages.at(-1), id } });
    const page = await open("stock", id, { transport: new ai.DefaultChatTransport({ api, prepareSendMessagesRequest }) });
    await page.say("flaky");
    await page.chat.regenerate();
    await page.chat.regenerate();
    await page.say("a");
    await page.say("b", { messageId: posted.at(-1).message.id });
    await page.shows(["flaky", "tool-count:1+1: flaky", "b", "3: flaky, b"]);
  },

  async staleTab(id) {
    const stale = await open("stock", id);
    await stale.say("a");
    await (await open("stock", id)).say("b");
    await stale.chat.resumeStream();
    await stale.has(["a", "1: a", "2: a, b"], "ready");
    await stale.chat.regenerate();
    await eventually(() => assert.equal(stale.chat.error?.statusCode, 409));
    assert.deepEqual(texts(await stored(id)), ["a", "1: a", "b", "2: a, b"]);
  },

  async editWithAttachments(id) {
    const file = { type: "file", mediaType: "image/png", filename: "a.png", url: `data:image/png;base64,${PNG}` };
    await (await open("stock", id)).say("see", { files: [file] });
    const page = await open("stock", id);
    const { id: messageId, parts } = page.chat.messages[0];
    await page.say("look", { messageId, files: parts.filter((part) => part.type === "file") });
    await page.shows(["file:image/png+look", "2: look [a.png 70]"]);
  },

  async refusals(id) {
    const page = await open("guide", id);
    await page.say("pay");
    await page.chat.regenerate();
    await page.shows(["pay", "1: pay"], "error");
    assert.match(page.chat.error.message, /cannot be replaced/);
    await page.say("see", { files: [{ type: "file", mediaType: "image/png", url: "/a.png" }] });
    await page.shows(["pay", "1: pay"], "error");
    await page.say("a");
    await page.shows(["pay", "1: pay", "a", "2: pay, a"]);
  },

  async stop(id) {
    const page = await open("guide", id);
    page.say("slow");
    await page.has(["slow", "Wait."], "streaming");
    await page.chat.stop();
    await page.shows(["slow", "Wait."]);
    assert.equal(page.chat.messages[1].metadata.status, "stopped");
  },

  async olderTurns(id) {
    let page = await open("guide", id);
    for (let number = 0; number < 22; number++) await page.say(`${number}`);
    page = await open("guide", id);
    assert.equal(page.chat.messages.length, 40);
    await page.chat.loadOlder();
    await page.shows(texts(await stored(id)));
    assert.deepEqual([page.chat.messages.length, page.chat.loadOlder], [44, undefined]);
  },

  async restart(id) {
    const [guide, stock] = [await open("guide", `${id}-1`), await open("stock", `${id}-2`)];
    for (const page of [guide, stock]) {
      page.say("slow");
      await page.has(["slow", "Wait."], "streaming");
    }
    await command("restart");
    await stock.has(["slow", "Wait."], "error");
    assert.match(stock.chat.error.message, /restarting/);
    stock.chat.regenerate();
    await stock.has(["slow", "Wait."], "streaming");
    await command("release");
    for (const page of [guide, stock]) await page.shows(["slow", "Wait. 1: slow"]);
  },
});
