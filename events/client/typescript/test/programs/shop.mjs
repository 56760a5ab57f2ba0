// Uses the package through both `import` and `require`, over HTTP and NATS, and prints the results.
import * as imported from "@effectd/client";
import { node } from "@effectd/client/testing";
import required from "./required.cjs";

async function main() {
  const ledger = await node();
  try {
    const results = [Object.keys(required).every((name) => imported[name] === required[name]), typeof globalThis.require];
    results.push(await imported.once("refund", "r-1", {}, () => "re_1"));
    results.push(await required.once("refund", "r-1", {}, () => "re_2", { connect: { data: ledger.data, user: "producer" } }));
    const recursive = () => required.once("refund", "r-2", {}, () => "ran", { wait: 0 }).catch((error) => error instanceof imported.TryLater && !error.effect);
    results.push(await imported.once("refund", "r-2", {}, recursive));
    console.log(results.join(" "));
  } finally {
    await ledger.stop();
  }
}

void main();
