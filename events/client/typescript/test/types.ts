// Compile-time checks of the type declarations. This file is never run.
import { Found, NotFound, once, open, type Result } from "@effectd/client";
import { node } from "@effectd/client/testing";

interface Payment {
  to: string;
  cents: number;
}

export async function pay(payload: Payment): Promise<string> {
  const effectd = await open({ keyFile: "producer.nk" });
  const result: Result = await effectd.do({ task: "t", run: "r", step: "s", operation: "pay", payload, maxCost: { cents: 1 }, expiresAt: new Date() }, { timeout: 1000 });
  // @ts-expect-error: run and step are required
  void effectd.do({ task: "t", operation: "pay", payload });
  // @ts-expect-error: only a settled effect has an outcome
  void result.outcome;
  // @ts-expect-error: there is no such verb
  void effectd.call("effect.undo", {});
  // @ts-expect-error: the request's ids are required
  void effectd.call("effect.submit", { task_id: "t", operation: "pay", payload });

  const task = await effectd.call("task.get", { task_id: "t" });
  const left: number | undefined = task.budgets.cents?.available;
  await effectd.serve<Payment>("pay", ({ payload }) => ({ paid: payload.cents }));

  switch (result.kind) {
    case "settled":
      return `${result.outcome} ${result.cost.cents} ${left}`;
    case "waiting":
      return result.until ?? "";
    case "unknown":
      return result.reason;
    case "refused":
      return result.again ? result.next : result.code;
    case "underway":
      return result.effect.state;
  }
}

export async function refund(payload: Payment): Promise<string> {
  // @ts-expect-error: the call has the function's own type
  void ((await once("refund", 7, payload, () => "re_1")) satisfies number);
  // @ts-expect-error: check must find the same type
  void once("refund", 7, payload, () => "re_1", { check: () => new Found(1) });
  // @ts-expect-error: a promise has already started
  void once("refund", 7, payload, Promise.resolve("re_1"));
  // @ts-expect-error: a discarded value is not returned
  void ((await once("mail", 7, payload, () => "id", { discardResult: true })) satisfies string);
  await once("mail", 7, payload, async () => {}, { check: () => new Found(), nothingDone: [RangeError] });
  await using _ledger = await node();
  for (const answer of [NotFound, NotFound(), new NotFound()]) {
    (await once("refund", 7, payload, () => "re_1", { declined: [RangeError], check: async () => (payload.cents ? new Found("re_0") : answer) })) satisfies string;
  }
  return once("refund", [payload.to, 7], payload, async ({ idempotencyKey }) => idempotencyKey, { check: async () => (payload.cents ? new Found("re_0") : undefined) });
}
