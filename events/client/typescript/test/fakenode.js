import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import * as effectd from "@effectd/client";

/** Serves the HTTP API until the test ends. `answer` returns an entry of a shared case's `ledger`. */
export async function fakeNode(t, answer) {
  const asked = [];
  const server = createServer(async (request, response) => {
    asked.push({ verb: request.url.replace("/v1/", ""), ...(await json(request)) });
    const { reply, refuse, status = 200, lose, headers } = await answer(asked.at(-1), request.headers);
    if (lose) response.destroy();
    else response.writeHead(status, { "content-type": "application/json", ...headers }).end(JSON.stringify(reply ?? { error: refuse }));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const stop = () => server.close().closeAllConnections();
  t.after(stop);
  return { asked, stop, connect: { url: `http://127.0.0.1:${server.address().port}`, token: "effectd.main.producer.secret" } };
}

/** A node that grants each key until it is reported. `intercept` can answer in its place. */
export async function setUp(t, intercept = () => {}) {
  const reports = {};
  const node = await fakeNode(t, (request) => {
    const answer = intercept(request);
    if (answer) return answer;
    const effect_id = request.key ?? request.effect_id;
    if (request.outcome) reports[effect_id] = request;
    const { outcome, result } = reports[effect_id] ?? {};
    if (!outcome) return { reply: { effect_id, granted: true, alive_after_ms: 3_600_000 } };
    return { reply: outcome === "unknown" ? { effect_id, state: "unknown", advice: "ask_operator", check: { at: "now" } } : { effect_id, advice: "done", result } };
  });
  return { ...node, reports, warnings: captureWarnings(t), call: (key, fn, options) => effectd.once("pay", key, {}, fn, { connect: node.connect, ...options }) };
}

export function captureWarnings(t) {
  const warnings = [];
  t.mock.method(process, "emitWarning", (text) => warnings.push(text));
  return warnings;
}
