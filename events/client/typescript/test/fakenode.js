import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

/** Serves the HTTP API until the test ends. `answer` returns an entry of a shared case's `ledger`. */
export async function fakeNode(t, answer) {
  const asked = [];
  const server = createServer(async (request, response) => {
    asked.push({ verb: request.url.replace("/v1/", ""), ...(await json(request)) });
    const { reply, refuse, status = 200, lose } = answer(asked.at(-1));
    if (lose) response.destroy();
    else response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(reply ?? { error: refuse }));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const stop = () => server.close().closeAllConnections();
  t.after(stop);
  return { asked, stop, connect: { url: `http://127.0.0.1:${server.address().port}`, token: "effectd.main.producer.secret" } };
}

export function captureWarnings(t) {
  const warnings = [];
  t.mock.method(process, "emitWarning", (text) => warnings.push(text));
  return warnings;
}
