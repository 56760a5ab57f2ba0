// Reads one correction from each line, submits it once, and prints its result.
import { createInterface } from "node:readline";
import { NoAnswer, open, Unreachable } from "@effectd/client";

const producer = await open({ url: process.env.EFFECTD_NATS, keyFile: process.env.EFFECTD_NKEY });
for await (const line of createInterface(process.stdin)) {
  const request = JSON.parse(line);
  producer
    .do(request, { timeout: 3000 })
    .catch((error) => ({ kind: error instanceof NoAnswer || error instanceof Unreachable ? "error" : "failure", next: String(error) }))
    .then(({ kind, next, fate, code, mismatch }) => console.log(JSON.stringify({ step: request.step, kind, next, fate, code, mismatch })));
}
await producer.close();
