"use strict";

// Observes whether a function sends anything, through Node's own hooks.
//
// Invariants:
//
//  W1  The hooks are installed only while a watched function runs.
//  W2  They change no request, handle no error, and read no address, header or body.
//  W3  A socket counts as a send from the moment that it can carry data.
//  W4  A failure belongs to a call only if that call's own try produced it.

const { AsyncLocalStorage, createHook, executionAsyncId } = require("node:async_hooks");
const { channel } = require("node:diagnostics_channel");
const { errorMonitor } = require("node:events");
const { isConnectFailure } = require("../causes.cjs");

/** The watches of the current call and of those that enclose it. @type {AsyncLocalStorage<Watch[]>} */
const current = new AsyncLocalStorage();

/** @type {Set<Watch>} */
const running = new Set();

/** The sockets that were seen at their creation, and have not connected since. */
const unconnected = new WeakSet();

/** A request can be reported on in the context of whichever call opened the connection. @type {WeakMap<object, Watch[]>} */
const requestWatches = new WeakMap();

/** The network activity of one run of a function. */
class Watch {
  hasSent = false;
  /** Whether a try failed to connect after a send, as a retry or a redirect does. */
  hasFailedAfterSend = false;
  /** Whether a request got an inconclusive status, or lost its response. The refusal of a retry does not undo that. */
  hasOpenRequest = false;
  #hasSocket = false;
  /** The sockets and the requests of fetch that have yet to connect or fail, and the IDs of queued requests. @type {Set<any>} */
  #tries = new Set();
  /** The errors of failed tries, and the requests of node:http. */
  #seen = new WeakSet();
  /** The async IDs of a nodemailer pool's work on a mail, until it opens a socket. On an open one, the send is invisible. @type {Set<number>} */
  #pooledMail = new Set();

  /**
   * @template R
   * @param {() => Promise<R>} fn
   */
  async run(fn) {
    if (running.size === 0) installHooks();
    running.add(this);
    try {
      return await current.run([this, ...currentWatches()], fn);
    } finally {
      running.delete(this);
      if (running.size === 0) removeHooks();
    }
  }

  get mayStillSend() {
    return this.#pooledMail.size > 0 || [...this.#tries].some((attempt) => !attempt.destroyed);
  }

  /**
   * Reports whether a root cause ended one of the watched tries. That try never connected unless `hasSent` is set.
   *
   * @param {any} root
   */
  explains(root) {
    if (this.#seen.has(root)) return true;
    // For a timeout, axios and nodemailer close the socket, and create an error of their own.
    if (root.isAxiosError) return this.#seen.has(root.request?._currentRequest ?? root.request);
    return this.#hasSocket && root.command === "CONN" && root.message === "Connection timeout";
  }

  /** @param {object | number} attempt */
  start(attempt) {
    if (this.#pooledMail.has(executionAsyncId())) this.#pooledMail.clear();
    this.#doubtPooledMail();
    this.#tries.add(attempt);
  }

  /** @param {number} id */
  addPooledMail(id) {
    this.#doubtPooledMail();
    this.#pooledMail.add(id);
  }

  /** @param {number} id of a callback that the running code has scheduled */
  addCallback(id) {
    if (this.#pooledMail.has(executionAsyncId())) this.#pooledMail.add(id);
  }

  /** A try that follows an invisible mail may be its retry. */
  #doubtPooledMail() {
    this.hasOpenRequest ||= this.#pooledMail.size > 0;
  }

  /** @param {number} id */
  dequeue(id) {
    this.#tries.delete(id);
  }

  /** @param {object} attempt */
  send(attempt) {
    this.#tries.delete(attempt);
    this.hasSent = true;
  }

  /**
   * @param {object} attempt
   * @param {any} error
   */
  fail(attempt, error) {
    if (!this.#tries.delete(attempt)) return;
    this.hasFailedAfterSend ||= this.hasSent;
    for (const part of [error].concat(error?.errors ?? [])) this.#seen.add(Object(part)); // one for each of a host's addresses
  }

  /** @param {any} socket */
  addSocket(socket) {
    if (!isUnconnected(socket)) return this.send(socket);
    if (this.#tries.has(socket)) return;
    this.#hasSocket = true;
    this.start(socket);
    const onError = (/** @type {unknown} */ error) => this.fail(socket, error);
    socket.once(errorMonitor, onError).once(socket.encrypted ? "secure" : "connect", () => {
      // Node checks the certificate in another listener, and destroys the socket before it has sent any data.
      process.nextTick(() => {
        if (socket.authorizationError && socket.secureConnecting) return;
        socket.off(errorMonitor, onError);
        this.send(socket);
      });
    });
  }

  /** @param {import("node:http").ClientRequest} request */
  addRequest(request) {
    if (this.#seen.has(request)) return;
    this.#seen.add(request);
    this.#doubtPooledMail();
    this.addSocket(request.socket);
  }
}

/** @param {any} socket */
function isUnconnected(socket) {
  return socket?.encrypted ? socket._secureEstablished === false : unconnected.has(socket);
}

/** A timer or a socket keeps the context in which it was created, even after that call has ended. */
function currentWatches() {
  return current.getStore()?.filter((watch) => running.has(watch)) ?? [];
}

/** @param {any} message */
function onSocket({ socket }) {
  unconnected.add(socket); // an agent may give it to another call
  socket.prependOnceListener("connect", () => unconnected.delete(socket));
  for (const watch of currentWatches()) watch.addSocket(socket);
}

/** @param {any} handle */
function socketOf(handle) {
  const owner = Object.getOwnPropertySymbols(handle).find(({ description }) => description === "owner_symbol");
  return owner && handle[owner];
}

/** @param {any} handle gets its socket only after its creation */
function onTlsHandle(handle) {
  for (const watch of currentWatches()) watch.addSocket(socketOf(handle));
}

/** Without TLS, a write usually ends at once, and reaches no hook. @param {any} socket */
function onWrite(socket) {
  if (socket?.secureConnecting === false) for (const watch of currentWatches()) watch.send(socket);
}

/** Recognizes the callback that a nodemailer pool schedules for a new mail. Bundlers keep these names. @param {any} immediate */
function isPooledMail({ _onImmediate }) {
  return String(_onImmediate).includes("._processMessages()") && /setImmediate .*\n.*\bsend /.test(currentStack());
}

/** @param {any} message */
function onRequest({ request }) {
  const watches = currentWatches();
  for (const watch of watches) watch.addRequest(request);
  if (watches.length === 0 || requestWatches.has(request)) return;
  requestWatches.set(request, watches);
  request.once(errorMonitor, (/** @type {unknown} */ error) => onRequestError({ request, error }));
}

/** @param {any} message */
function onResponse({ request, response }) {
  for (const watch of requestWatches.get(request) ?? []) watch.hasOpenRequest ||= response.statusCode >= 500 || [408, 409].includes(response.statusCode);
  if (response.statusCode >= 400) requestWatches.delete(request); // the caller may discard a refusal's body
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
  // A full pool queues a request, and creates it later in another's context. It may then belong to any call.
  const wasQueued = /onDrain/i.test(currentStack());
  const watches = wasQueued ? [...running] : currentWatches();
  requestWatches.set(request, watches);
  for (const watch of watches) watch.start(request);
}

/** @param {any} message */
function onFetchSent({ request }) {
  for (const watch of requestWatches.get(request) ?? []) watch.send(request);
}

/** @param {any} message */
function onRequestError({ request, error }) {
  for (const watch of requestWatches.get(request) ?? []) {
    if (isConnectFailure(error)) watch.fail(request, error);
    else watch.hasOpenRequest ||= watch.hasSent;
  }
}

const subscriptions = Object.entries({
  "net.client.socket": onSocket,
  "http.client.request.start": onRequest,
  "http.client.response.finish": onResponse,
  "undici:request:create": onFetch,
  "undici:client:sendHeaders": onFetchSent,
  "undici:request:headers": onResponse,
  "undici:request:error": onRequestError,
}).map(([name, listener]) => ({ source: channel(name), listener }));

/** Node 20's channels miss TLS and HTTP/2, and show a request only at its end, which axios delays until it has connected. */
const resourceHook = createHook({
  init(id, type, trigger, /** @type {any} */ resource) {
    if (type === "PROMISE") return;
    for (const watch of currentWatches()) {
      if (type === "Immediate" && isPooledMail(resource)) watch.addPooledMail(id);
      else watch.addCallback(id);
    }
    if (type === "WRITEWRAP" && resource.handle) onWrite(socketOf(resource.handle));
    if (type === "HTTPCLIENTREQUEST" && resource.req) onRequest({ request: resource.req });
    if (type === "HTTP2STREAM") for (const watch of currentWatches()) watch.send(resource);
    if (type === "TLSWRAP") process.nextTick(onTlsHandle, resource);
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
