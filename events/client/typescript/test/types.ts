// Compile-time checks of the type declarations. This file is never run.
import { open, type Result } from "@effectd/client";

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
