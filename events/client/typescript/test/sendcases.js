import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { NotConnected, TryLater } from "@effectd/client";
import { setUp } from "./fakenode.js";
import { accept, closedPort, closingService, fakeResolver, host, httpService, pem, proxyService, silentPort } from "./services.js";
import { listing, readTable } from "./tables.js";

class Listed extends Error {}

const moreCases = [
  { name: "a refusal at each address", steps: ["two_addresses"], listed: "not_connected", outcome: "no_effect", sent: false },
  { name: "a timeout while connecting", steps: ["silent"], listed: "not_connected", outcome: "no_effect", sent: false },
  { name: "a refusal beside a request that is connecting", steps: ["connecting", "refused"], listed: "not_connected", outcome: "unknown", sent: false },
  { name: "a close in the TLS handshake", steps: ["closed_handshake"], listed: "not_connected", outcome: "no_effect", sent: false },
  { name: "a reset in the TLS handshake", steps: ["reset_handshake"], listed: "not_connected", outcome: "no_effect", sent: false },
  { name: "a handshake with a server without TLS", steps: ["no_tls"], listed: "not_connected", outcome: "no_effect", sent: false },
  { name: "a close in the handshake after an answer", steps: ["answered", "closed_handshake"], listed: "not_connected", outcome: "unknown", sent: true },
  { name: "a close in the handshake after a loss", steps: ["lost", "closed_handshake"], listed: "not_connected", outcome: "unknown", sent: true },
  { name: "a listed error that drops its cause", steps: ["lost", "refused", "other"], listed: "nothing_done", outcome: "unknown", sent: true },
];

/**
 * Tests the observers with an HTTP client. `create({ ca, timeout })` returns a function that posts to a URL over kept
 * connections. `except` selects the cases that do not apply.
 */
export async function testSends(t, scheme, create, except = () => false) {
  fakeResolver(t);
  const node = await setUp(t);
  const post = create({ ca: pem });
  const port = await closedPort(t);
  const closed = `${scheme}://${host}:${port}/`;
  const silent = `${scheme}://${host}:${await silentPort(t)}/`;
  const answers = await httpService(t, accept, scheme);
  const loses = await httpService(t, (response) => response.destroy(), scheme);
  const redirects = await httpService(t, (response) => response.writeHead(303, { location: closed }).end(), scheme);
  const untrusted = await httpService(t, () => assert.fail("a request passed a rejected certificate"), "https");
  const [closes, resets, plain] = await Promise.all([closingService(t), closingService(t, "resetAndDestroy"), httpService(t, accept)]);
  const steps = {
    closed_handshake: () => post(`https://${host}:${closes.port}/`),
    reset_handshake: () => post(`https://${host}:${resets.port}/`),
    no_tls: () => post(`https://${host}:${plain.port}/`),
    refused: () => post(closed),
    no_host: () => post(`${scheme}://none.invalid:${port}/`),
    two_addresses: () => post(`${scheme}://two.invalid:${port}/`),
    bad_certificate: () => create({})(untrusted.url),
    silent: () => create({ timeout: 50 })(silent),
    connecting: async () => void post(silent).catch(() => {}),
    answered: () => post(answers.url),
    lost: () => post(loses.url),
    redirected: () => post(redirects.url),
    unobserved: AsyncResource.bind(() => create({})(closed)),
    nested: () => node.call("nested", () => 1),
    wrap: (cause) => Promise.reject(new Error("wrapped", { cause })),
    other: () => Promise.reject(new Error("other")),
  };

  const check = async (c) => {
    const type = c.listed === "not_connected" ? NotConnected : Listed;
    let thrown;
    const fn = async () => {
      for (const step of c.steps) await steps[step](thrown).catch((error) => (thrown = error));
      if (type === Listed) thrown = new Listed("", { cause: thrown });
      throw thrown;
    };
    const got = await node.call(c.name, fn, listing(c, type)).catch((error) => error);
    const { outcome, error } = node.reports[c.name];
    assert.equal(outcome, c.outcome, error);
    if ("sent" in c) assert.match(error, c.sent ? /^\w+\+sent: / : /^\w+: /);
    const isWrapped = type === NotConnected && outcome === "no_effect";
    assert.equal(got instanceof NotConnected && got instanceof TryLater, isWrapped);
    assert.equal(isWrapped ? got.cause : got, thrown);
  };
  for (const c of [...readTable("once_sends.json").cases, ...moreCases]) {
    if (!except(c)) await t.test(c.name, () => check(c));
  }

  for (const listed of ["not_connected", "nothing_done"]) {
    await t.test(`the service acts and dies on a warm connection, with ${listed}`, async (t) => {
      let requests = 0;
      const service = await httpService(t, (response) => (++requests === 1 ? accept(response) : service.stop()), scheme);
      steps.pay = () => post(service.url);
      await steps.pay();
      await check({ name: t.name, steps: ["pay", "pay"], listed, outcome: "unknown", sent: true });
      assert.deepEqual({ requests, connections: service.sockets.length }, { requests: 2, connections: 1 });
      assert.match(node.reports[t.name].error, /^ECONNREFUSED\+sent: /);
    });
  }

  await t.test("concurrent calls are told apart", async () => {
    const kinds = [{ steps: ["refused", "refused"], outcome: "no_effect" }, { steps: ["answered", "refused"], outcome: "unknown" }];
    await Promise.all(Array.from({ length: 10 }, (_, i) => check({ name: `call ${i}`, listed: "not_connected", ...kinds[i % 2] })));
  });
}

/** Tests `post(proxy, url)` with proxies that refuse CONNECT with each of the statuses, and with one that accepts it. */
export async function testProxies(t, send, statuses) {
  const post = (proxy, url) => send(proxy, url.replace(host, "localhost")); // agents use the host as the TLS server name
  const node = await setUp(t);
  const check = async (key, fn, want) => {
    const got = await node.call(key, fn, { nothingDone: [NotConnected] }).catch((error) => error);
    assert.equal(node.reports[key].outcome, want, `${key}: ${node.reports[key].outcome}, want ${want}: ${node.reports[key].error}`);
    assert.equal(got instanceof NotConnected, want === "no_effect");
  };
  const answers = await httpService(t, accept, "https");
  const loses = await httpService(t, (response) => response.destroy(), "https");
  const closes = `https://${host}:${(await closingService(t)).port}/`;
  const tunnel = await proxyService(t, 200);
  await check("a tunnel", async () => void (await post(tunnel.url, answers.url)), "succeeded");
  await check("a close in the handshake", () => post(tunnel.url, closes), "no_effect");
  await check("a lost response", () => post(tunnel.url, loses.url), "unknown");
  const closed = `http://${host}:${await closedPort(t)}`;
  await check("a closed proxy", () => post(closed, answers.url), "no_effect");
  for (const status of statuses) {
    const { url } = await proxyService(t, status);
    await check(`${status}`, () => post(url, answers.url), "no_effect");
    await check(`${status} after a request`, () => post(tunnel.url, answers.url).then(() => post(url, answers.url)), "unknown");
  }
}
