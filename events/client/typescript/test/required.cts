// Compile-time checks of the declarations in a CommonJS project. This file is never run.
import { once, TryLater } from "@effectd/client";
import { node } from "@effectd/client/testing";

export async function refund(): Promise<string> {
  const ledger = await node();
  // @ts-expect-error: the call has the function's own type
  void ((await once("refund", 7, {}, () => "re_1")) satisfies number);
  return once("refund", 7, {}, () => ledger.apiUrl).catch((error) => (error instanceof TryLater ? error.message : ""));
}
