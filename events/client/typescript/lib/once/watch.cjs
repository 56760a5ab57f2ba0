"use strict";

// Observes whether a function sends anything, through Node's own hooks.
//
// Invariants:
//
//  W1  The hooks are installed only while a watched function runs.
//  W2  They change no request, handle no error, and keep no address, header or body.
//  W3  A socket counts as a send from the moment that it can carry data. Only a proxy's tunnel and
//      nodemailer's socket, which can still fail before a request, count from their first request.
//  W4  A failure belongs to a call only if that call's own try produced it.

const { AsyncLocalStorage, createHook } = require("node:async_hooks");
const { channel } = require("node:diagnostics_channel");
const { errorMonitor } = require("node:events");
const { nextTurn } = require("../clock.cjs");
const { Activity, connectErrors } = require("./activity.cjs");
const { follow, traceOf } = require("./socket.cjs");

/** The watches of the current call and of those that enclose it. @type {AsyncLocalStorage<Watch[]>} */
const current = new AsyncLocalStorage();

/** @type {Set<Watch>} */
const running = new Set();

/** A request can be reported on in the context of whichever call opened the connection. @type {WeakMap<object, Watch[]>} */
const requestWatches = new WeakMap();

/** Observes one run of a function. */
class Watch extends Activity {
  /**
   * @template R
   * @param {() => Promise<R>} fn
   */
  async run(fn) {
    if (running.size === 0) installHooks();
    running.add(this);
    try {
      const value = await current.run([this, ...currentWatches()], fn);
      this.markReturned();
      await nextTurn(); // a request that was not awaited reaches the hooks only now
      return value;
    } finally {
      running.delete(this);
      if (running.size === 0) removeHooks();
    }
  }
}

/** A timer or a socket keeps the context in which it was created, even after that call has ended. */
function currentWatches() {
  return current.getStore()?.filter((watch) => running.has(watch)) ?? [];
}

/** @param {any} message */
function onSocket({ socket }) {
  follow(socket);
  for (const watch of currentWatches()) watch.addSocket(socket);
}

/** @param {any} handle */
function socketOf(handle) {
  const owner = Object.getOwnPropertySymbols(handle).find(({ description }) => description === "owner_symbol");
  return owner && handle[owner];
}

/**
 * Inspects a resource after Node has filled it in, but before the function can have ended. Fake timers replace
 * `nextTick`, but not promises.
 *
 * @param {(resource: any, watches: Watch[]) => void} inspect
 * @param {unknown} resource
 */
function inspectSoon(inspect, resource) {
  const watches = currentWatches();
  if (watches.length > 0) void Promise.resolve().then(() => inspect(resource, watches));
}

/**
 * @param {any} handle
 * @param {Watch[]} watches
 */
function onHandle(handle, watches) {
  const socket = socketOf(handle);
  if (socket?.connecting) follow(socket);
  if (traceOf(socket)) for (const watch of watches) watch.addSocket(socket);
}

/**
 * Without TLS, a write usually ends at once, and reaches no hook.
 *
 * @param {any} write
 * @param {Watch[]} watches
 */
function onWrite({ handle }, watches) {
  const socket = handle && socketOf(handle);
  if (socket?.encrypted) for (const watch of watches) watch.addSocket(socket);
}

/** Recognizes the callback that a nodemailer pool schedules for a new mail. Bundlers keep these names. @param {any} immediate */
function isPooledMail({ _onImmediate }) {
  return String(_onImmediate).includes("._processMessages()") && /setImmediate .*\n.*\bsend /.test(currentStack());
}

/** @param {any} message */
function onRequest({ request }) {
  const watches = currentWatches();
  for (const watch of watches) watch.addRequest(request);
  if (watches.length === 0 || requestWatches.has(request) || request.method === "CONNECT") return;
  requestWatches.set(request, watches);
  request.once(errorMonitor, (/** @type {unknown} */ error) => onRequestError({ request, error }));
}

/** @param {any} message */
function onResponse({ request, response }) {
  for (const watch of requestWatches.get(request) ?? []) watch.addResponse(request, response.statusCode);
  if (response.statusCode >= 400) requestWatches.delete(request); // the caller may discard a refusal's body
}

/** Unlike fetch, node:http reports a truncated body on the response, and not on the request. @param {any} message */
function onHttpResponse({ request, response }) {
  onResponse({ request, response });
  const watches = requestWatches.get(request);
  if (!watches || response.statusCode < 200 || response.statusCode >= 300) return;
  response.once("close", () => {
    if (!response.complete) for (const watch of watches) watch.loseResponse();
  });
}

/** Returns the callers' names, even if the program has shortened its stack traces. */
function currentStack() {
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, "stackTraceLimit", 30);
  const error = new Error();
  Reflect.set(Error, "stackTraceLimit", limit);
  return String(error.stack);
}

/** @param {any} message */
function onFetch({ request }) {
  if (request.method === "CONNECT") return; // the trace of its socket covers it
  // A full pool queues a request, and creates it later in another's context. It may then belong to any call.
  const wasQueued = /onDrain/i.test(currentStack());
  const watches = wasQueued ? [...running] : currentWatches();
  requestWatches.set(request, watches);
  for (const watch of watches) watch.start(request);
  if (!wasQueued) for (const watch of watches) watch.expectResponse(request);
}

/** @param {any} message */
function onFetchSent({ request, socket }) {
  for (const watch of requestWatches.get(request) ?? []) watch.sendFetch(request, socket);
}

/** @param {any} message */
function onRequestError({ request, error }) {
  for (const watch of requestWatches.get(request) ?? []) watch.fail(request, error);
}

/** @param {any} message */
function onConnectError({ error }) {
  connectErrors.add(Object(error));
}

const subscriptions = Object.entries({
  "net.client.socket": onSocket,
  "http.client.request.start": onRequest,
  "http.client.response.finish": onHttpResponse,
  "undici:request:create": onFetch,
  "undici:client:connectError": onConnectError,
  "undici:client:sendHeaders": onFetchSent,
  "undici:request:headers": onResponse,
  "undici:request:error": onRequestError,
}).map(([name, listener]) => ({ source: channel(name), listener }));

/**
 * Node 20's channels miss TLS, HTTP/2 and `new Socket().connect()`. They show a request only at its end, which axios
 * delays until it has connected.
 */
const resourceHook = createHook({
  init(id, type, trigger, /** @type {any} */ resource) {
    if (type === "PROMISE") return;
    for (const watch of currentWatches()) {
      if (type === "Immediate" && isPooledMail(resource)) watch.addPooledMail(id);
      else watch.addCallback(id);
    }
    if (type === "WRITEWRAP") inspectSoon(onWrite, resource);
    if (type === "HTTPCLIENTREQUEST" && resource.req) onRequest({ request: resource.req });
    if (type === "HTTP2STREAM") for (const watch of currentWatches()) watch.addStream();
    if (type === "TCPWRAP") for (const watch of currentWatches()) watch.beginTry();
    if (type === "TCPWRAP" || type === "PIPEWRAP" || type === "TLSWRAP") inspectSoon(onHandle, resource);
    if (type === "PROCESSWRAP" || type === "WORKER") for (const watch of currentWatches()) watch.hasDelegated = true;
    // A full agent queues a request, and later gives it a socket in a tick that the queue's entry triggers.
    if (type === "QueuedRequest") for (const watch of currentWatches()) watch.start(id);
    if (type === "TickObject") for (const watch of currentWatches()) watch.dequeue(trigger);
  },
});

function installHooks() {
  for (const { source, listener } of subscriptions) source.subscribe(listener);
  resourceHook.enable();
}

function removeHooks() {
  for (const { source, listener } of subscriptions) source.unsubscribe(listener);
  resourceHook.disable();
}

/**
 * Hides a nested call's requests to the node from the enclosing calls.
 *
 * @param {import("./link.cjs").Link} link
 * @returns {import("./link.cjs").Link}
 */
function unwatched(link) {
  if (!current.getStore()) return link;
  return { ...link, call: (verb, request, options) => current.run([], () => link.call(verb, request, options)) };
}

module.exports = { unwatched, Watch };
