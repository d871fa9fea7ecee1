/** Defines the tasks that callers and workers share. */

import type { Context, Task } from "./context.js";
import { TASK_OPTIONS, type TaskOptions } from "./submission.js";
import { checkOptions } from "./values.js";

/**
 * Defines a task. Without a handler, it refers to a task of another worker, in any language.
 * `parse` validates the input before the handler gets it, and fails the task by throwing.
 */
export function task<In = void, Out = unknown>(
  definition: TaskOptions & { name: string; description?: string; parse?: (input: unknown) => In },
  handler?: (ctx: Context, input: In) => Out | Promise<Out>,
): Task<In, Out> {
  const { name, parse, ...options } = definition;
  checkOptions(options, [...TASK_OPTIONS, "description"]);
  if (!name) throw new TypeError("a task needs a name");
  return { name, options, parse, ...(handler && { handler }) };
}
