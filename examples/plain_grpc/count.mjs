import { serve } from "./worker.mjs";

await serve("words", {
  count: async (text) => ({ words: text.split(" ").length }),
});
