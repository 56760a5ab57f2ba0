import assert from "node:assert/strict";
import { test } from "node:test";
import { refusedBy } from "../lib/result.cjs";

test("a denial never invites a new step", () => {
  const error = { code: "unknown_effect", message: "", request: { state: "denied", code: "task_closed" } };
  assert.match(refusedBy(error).next, /Never use a new step/);
  const { advice, again } = refusedBy({ ...error, request: { ...error.request, advice: "ask_operator" } });
  assert.deepEqual([advice, again], ["ask_operator", false]);
});
