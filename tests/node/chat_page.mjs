// The React component of docs/guides/chat-front-ends.md, used through its form and buttons.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { JSDOM } from "jsdom";
import ts from "typescript";
import { PNG, asAda, command, eventually, fromGuide, run } from "./pages.mjs";

const { window } = new JSDOM("", { pretendToBeVisual: true });
const { document, FileList, FileReader } = window;
Object.assign(globalThis, { window, document, FileList, FileReader, fetch: asAda });

const source = readFileSync(`${process.argv[2]}/Chat.jsx`, "utf8");
writeFileSync(`${process.argv[2]}/Chat.js`, ts.transpile(source, { jsx: "react-jsx", target: "esnext" }, "Chat.jsx"));
const { createElement } = await import("react");
const { createRoot } = await import("react-dom/client");
const { Chat } = await fromGuide("Chat.js");
const { loadPage } = await fromGuide("conversation.js");
await command("start");

async function open(id) {
  const root = document.body.appendChild(document.createElement("div"));
  createRoot(root).render(createElement(Chat, { id, page: await loadPage(id), resume: false }));
  const all = (selector) => [...root.querySelectorAll(selector)];
  const page = {
    all,
    has: (selector, expected) => eventually(() => assert.deepEqual(all(selector).map((one) => one.textContent), expected)),
    click: (name) => eventually(() => all("button").findLast((one) => one.textContent === name).click()),
    async say(text) {
      await eventually(() => (root.querySelector("input").value = text));
      await page.click("Send");
    },
    answered: (turns = 1) =>
      eventually(() => assert.equal(all("article").filter((one) => one.textContent.includes(" completed")).length, turns)),
  };
  return page;
}

async function post(id, number, parts) {
  const body = JSON.stringify({ id, message: { id: `m${number}`, role: "user", parts } });
  await (await asAda("/chat/vercel", { method: "POST", headers: { "content-type": "application/json" }, body })).text();
}

await run({
  async replacedCalls(id) {
    const page = await open(id);
    await page.say("flaky");
    await page.has("[role=alert]", ["The assistant could not finish this answer."]);
    window.prompt = () => "a";
    await page.click("Edit");
    await page.answered();
    for (const one of [page, await open(id)]) {
      await one.has("[role=note]", ["These calls of a replaced answer may have run: count {}"]);
    }
  },

  async approvalAndRefusal(id) {
    const page = await open(id);
    await page.say("buy");
    await page.click("Approve");
    await page.answered();
    await page.click("Retry");
    await eventually(() => assert.match(page.all("[role=alert]")[0].textContent, /^An answer cannot be replaced/));
    await page.answered();
  },

  async stopDuringApproval(id) {
    await post(id, 0, [{ type: "text", text: "buy" }]);
    const page = await open(id);
    await page.has("article button", ["Edit", "Approve", "Deny"]);
    await page.click("Stop");
    await page.has("article button", ["Edit"]);
  },

  async editKeepsAttachments(id) {
    await post(id, 0, [{ type: "file", mediaType: "image/png", filename: "a.png", url: `data:image/png;base64,${PNG}` }]);
    const page = await open(id);
    window.prompt = () => "see";
    await page.click("Edit");
    await page.has("article p", ["a.png", "see", "2: see [a.png 70]"]);
  },

  async olderTurnsTwice(id) {
    for (let number = 0; number < 21; number++) await post(id, number, [{ type: "text", text: "a" }]);
    const page = await open(id);
    await Promise.all([page.click("Load older"), page.click("Load older")]);
    await page.answered(21);
    await page.say("b");
    await page.answered(22);
  },
});
