"use strict";

// Records what the hooks in watch.cjs observe of one run of a function.

const { executionAsyncId } = require("node:async_hooks");
const { errorMonitor } = require("node:events");
const { chainOf, isConnectFailure } = require("../causes.cjs");
const { isRejection } = require("./protocols.cjs");
const { traceOf } = require("./socket.cjs");

/** @typedef {import("./socket.cjs").SocketTrace} SocketTrace */

/** The errors with which fetch gave up a new connection, whichever call opened it. */
const connectErrors = new WeakSet();

const readMethods = new Set(["GET", "HEAD", "OPTIONS", "CONNECT"]);

/** Matches the path at which an SDK renews its OAuth token. */
const tokenPath = /^[^?]*[/_]token\/?(\?|$)/;

/** The network activity of one run of a function. */
class Activity {
  /** Describes the first request that got a redirect or an inconclusive status, or lost part of its response. The refusal of a retry does not undo that. */
  openRequest = "";
  /** The status of the last write, or else of the last request. A decline is about that response. @type {number | undefined} */
  decidingStatus;
  #hasAnsweredWrite = false;
  /** Whether the service has answered a request with 4xx. */
  hasRejection = false;
  /** Whether the function started a process or a thread, whose sends are invisible. */
  hasDelegated = false;
  /** The status of the last request, if it is 400 or more. @type {number | undefined} */
  lastStatus;
  /** The status with which a proxy refused CONNECT, if its agent passed that on as the request's response. @type {number | undefined} */
  proxyStatus;
  /** The 301 or 302 that a write got, unless a later one was accepted. Clients follow these with a GET. @type {number | undefined} */
  replacingRedirect;
  #hasRejectionBesideWrite = false;
  /** Those of `#requests` that can change something. @type {Set<object>} */
  #writes = new Set();
  /** The HTTP requests that have neither a response nor an error. @type {Set<any>} */
  #unanswered = new Set();
  /** The statuses that the writes got before the function returned. @type {Set<number>} */
  writeStatuses = new Set();
  /** The writes, sent or not, whose end the function has not seen. @type {Set<any>} */
  #openWrites = new Set();
  #hasReturned = false;
  #hasSentOtherwise = false;
  #hasFetchFailedAfterSend = false;
  #hasPool = false;
  #streams = 0;
  /** The new sockets, each with whether a send preceded its start or its failure. @type {Map<SocketTrace, boolean>} */
  #traces = new Map();
  /** The sockets that the function has opened or written to, except those of HTTP requests and those below TLS. @type {Set<any>} */
  #sockets = new Set();
  /** The sockets that stay out of `#sockets`. */
  #covered = new WeakSet();
  /** The HTTP requests that have neither failed to connect nor been rejected. @type {Set<object>} */
  #requests = new Set();
  /** The requests of fetch that have yet to be sent or fail, and the IDs of queued requests. @type {Set<object | number>} */
  #tries = new Set();
  /** The errors of failed tries, and the requests of node:http. */
  #seen = new WeakSet();
  /** The requests of node:http that only receive a proxy's refusal. */
  #refusedByProxy = new WeakSet();
  /** The async IDs of a nodemailer pool's work on a mail, until it opens a socket. On an open one, the send is invisible. @type {Set<number>} */
  #pooledMail = new Set();

  get hasSent() {
    return this.#hasSentOtherwise || this.#hasTrace(({ state }) => state === "sent");
  }

  /** Whether a try failed to connect after a send, as a retry or a redirect does. */
  get hasFailedAfterSend() {
    return this.#hasFetchFailedAfterSend || this.#hasTrace((trace) => trace.state === "failed" && this.#traces.get(trace));
  }

  get mayStillSend() {
    // A pool may have opened its socket for another call's mail, so only that socket's own error proves anything.
    if (this.#hasPool && [...this.#traces.keys()].filter(({ isWrapped }) => !isWrapped).length > 1) return true;
    return this.#pooledMail.size > 0 || this.#tries.size > 0 || this.#hasTrace(({ state }) => state === "opening");
  }

  /** Whether a request has left, and is neither answered nor aborted. */
  get hasRequestInFlight() {
    return [...this.#unanswered].some(isOpen);
  }

  /** Whether a write is unanswered, and nothing else can have been the action. After another action, it cannot be told from telemetry. */
  get awaitsAction() {
    const isAccepted = [...this.writeStatuses].some((status) => status < 300 || status === 302 || status === 303);
    const hasOtherSend = this.connectionCount + this.streamCount > 0 || this.hasDelegated;
    return this.#openWrites.size > 0 && !isAccepted && !hasOtherSend;
  }

  /** @param {any} request */
  expectResponse(request) {
    if (isWrite(request)) this.#openWrites.add(request);
  }

  /** The function cannot have examined a response or an error that arrives after this. */
  markReturned() {
    this.#hasReturned = true;
    this.#openWrites = new Set([...this.#openWrites].filter(isOpen));
  }

  /** Whether a request waits for a connection. One of fetch also does so after it was aborted. */
  get hasWaitingRequest() {
    return this.#tries.size > 0;
  }

  /** Whether the service may have accepted a write that the function's error cannot be about. A lone one can be refused in its body. */
  get hasOtherWrite() {
    return this.#hasRejectionBesideWrite || this.#writeCount > 1;
  }

  /** The methods of HTTP/2 streams and the replies to mails are invisible, so all of them count. */
  get #writeCount() {
    const mails = [...this.#traces.keys()].filter(({ isSmtp, state }) => isSmtp && state === "sent");
    return this.#writes.size + this.streamCount + Math.min(1, this.#pooledMail.size) + mails.filter(({ isWrapped }) => !isWrapped).length;
  }

  /** The number of HTTP requests that the service may have accepted. */
  get requestCount() {
    return this.#requests.size;
  }

  /** The number of connections that have carried something other than an observed HTTP request. */
  get connectionCount() {
    const traces = [...this.#sockets].map(traceOf);
    const reused = traces.filter((trace) => !trace || !this.#traces.has(trace)).length;
    const opened = traces.filter((trace) => trace && this.#traces.has(trace) && trace.state === "sent").length;
    return opened + Math.max(reused, Math.min(1, this.#pooledMail.size));
  }

  /** The number of HTTP/2 streams that are not requests of fetch. */
  get streamCount() {
    return Math.max(0, this.#streams);
  }

  /** @param {(trace: SocketTrace) => unknown} matches */
  #hasTrace(matches) {
    for (const trace of this.#traces.keys()) if (matches(trace)) return true;
    return false;
  }

  /**
   * Reports whether a root cause ended one of the watched tries. That try sent no request unless `hasSent` is set.
   *
   * @param {any} root
   */
  explains(root) {
    if (this.#seen.has(root)) return true;
    // The remaining libraries close the socket, and create an error of their own.
    if (root.isAxiosError) return root.code !== "ERR_CANCELED" && this.#seen.has(root.request?._currentRequest ?? root.request);
    const failed = [...this.#traces.keys()].filter(({ state }) => state === "failed");
    if (["ERR_PROXY_TUNNEL", "EPROXY"].includes(root.code) || root.message === "Proxy socket timed out") return failed.some(({ isTunnel }) => isTunnel);
    if (root.command !== "CONN") return false;
    if (/^(Connection timeout|Invalid greeting|Greeting never received|Error initiating TLS)/.test(root.message)) return failed.length > 0;
    // Any other error can also follow a mail, and a pool may have sent this call's mail over another call's socket.
    return !this.#hasPool && failed.some(({ isSmtp }) => isSmtp);
  }

  /** @param {object | number} attempt */
  start(attempt) {
    this.beginTry();
    this.#tries.add(attempt);
  }

  /** If a pool opens a socket for the mail, it has not sent that mail over another. */
  beginTry() {
    if (this.#pooledMail.has(executionAsyncId())) this.#pooledMail.clear();
    this.#doubtPooledMail();
  }

  /** @param {number} id */
  addPooledMail(id) {
    this.#doubtPooledMail();
    this.#hasPool = true;
    this.#pooledMail.add(id);
  }

  /** @param {number} id of a callback that the running code has scheduled */
  addCallback(id) {
    if (this.#pooledMail.has(executionAsyncId())) this.#pooledMail.add(id);
  }

  /** A try that follows an invisible mail may be its retry. */
  #doubtPooledMail() {
    if (this.#pooledMail.size > 0) this.openRequest ||= "another try followed a mail that a pool may have sent";
  }

  loseResponse() {
    this.openRequest ||= "the response to a request was lost or cut off";
  }

  /** @param {number} id */
  dequeue(id) {
    this.#tries.delete(id);
  }

  #send() {
    this.#hasSentOtherwise = true;
  }

  addStream() {
    this.#streams++;
    this.#send();
  }

  /** @param {any} socket */
  addSocket(socket) {
    const trace = traceOf(socket);
    if (trace && this.#traces.has(trace)) return;
    if (!this.#covered.has(Object(socket))) this.#sockets.add(socket);
    if (!trace || trace.isConnected) return this.#send();
    if (socket._parent) this.#wrap(socket._parent);
    this.beginTry();
    this.#traces.set(trace, this.hasSent);
    socket.once(errorMonitor, (/** @type {any} */ error) => {
      if (trace.state === "sent") return;
      this.#traces.set(trace, this.hasSent);
      for (const part of [error].concat(error?.errors ?? [])) this.#seen.add(Object(part)); // one for each of a host's addresses
    });
  }

  /** A handshake over an older connection is not that connection's first step. @param {any} socket that TLS takes over */
  #wrap(socket) {
    const trace = traceOf(socket);
    if (trace && this.#traces.has(trace)) trace.isWrapped = true;
    else this.#send();
    this.#cover(socket);
  }

  /** @param {any} socket whose send is counted in another way */
  #cover(socket) {
    this.#covered.add(Object(socket));
    this.#sockets.delete(socket);
  }

  /** @param {import("node:http").ClientRequest} request */
  addRequest(request) {
    if (this.#seen.has(request)) return;
    this.#seen.add(request);
    this.#doubtPooledMail();
    if (isStandIn(request.socket) && this.#hasTrace(({ isTunnel }) => isTunnel)) return void this.#refusedByProxy.add(request);
    this.expectResponse(request);
    if (request.method !== "CONNECT") this.#countRequest(request, request.socket);
    this.addSocket(request.socket);
  }

  /**
   * @param {object} request
   * @param {any} socket
   */
  sendFetch(request, socket) {
    if (socket?.alpnProtocol === "h2") this.#streams--;
    this.#tries.delete(request);
    this.#countRequest(request, socket);
    this.#send();
  }

  /**
   * @param {any} request
   * @param {unknown} socket
   */
  #countRequest(request, socket) {
    this.#requests.add(request);
    this.#unanswered.add(request);
    if (isWrite(request)) this.#writes.add(request);
    this.#cover(socket);
    this.lastStatus = undefined;
  }

  /**
   * @param {object} request
   * @param {number} status
   */
  addResponse(request, status) {
    if (status < 200) return;
    if (!this.#hasReturned) {
      this.#openWrites.delete(request);
      if (this.#writes.has(request)) this.writeStatuses.add(status);
    }
    this.#unanswered.delete(request);
    if (this.#writes.has(request) || !this.#hasAnsweredWrite) this.decidingStatus = status;
    this.#hasAnsweredWrite ||= this.#writes.has(request);
    if (this.#writes.has(request) && status <= 302) this.replacingRedirect = status > 300 ? status : undefined;
    if (isRedirect(status) && !this.#refusedByProxy.has(request)) this.openRequest ||= `a request was redirected with status ${status}, which can follow an action; use the final address`;
    if (status < 400) return;
    this.lastStatus = status;
    if (this.#refusedByProxy.has(request)) {
      this.proxyStatus = status;
    } else if (!isRejection(status)) {
      this.openRequest ||= `a request got the status ${status}, which can follow an action`;
    } else {
      this.hasRejection = true;
      this.#requests.delete(request);
      this.#writes.delete(request);
      this.#hasRejectionBesideWrite ||= this.#writeCount > 0;
    }
  }

  /**
   * @param {object} request
   * @param {any} error
   */
  fail(request, error) {
    if (!this.#hasReturned) this.#openWrites.delete(request);
    if (!isConnectFailure(error) && !connectErrors.has(error)) {
      if (this.hasSent) this.loseResponse();
    } else if (this.#tries.delete(request)) {
      this.#hasFetchFailedAfterSend ||= this.hasSent;
      for (const link of chainOf(error)) this.#seen.add(link);
    }
    this.#unanswered.delete(request);
    if (this.hasSent) return;
    this.#requests.delete(request);
    this.#writes.delete(request);
  }
}

/** @param {any} request */
function isWrite({ method, path }) {
  return !readMethods.has(method) && !tokenPath.test(path);
}

/** Reports whether a request is neither answered nor aborted. @param {any} request */
function isOpen({ aborted, destroyed, res }) {
  return !aborted && !destroyed && !res;
}

/** A service may act and then redirect. 304 only confirms a cached copy. @param {number} status */
function isRedirect(status) {
  return status >= 300 && status < 400 && status !== 304;
}

/** Recognizes the socket without a connection through which https-proxy-agent replays a refusal. @param {any} socket */
function isStandIn(socket) {
  return socket?._handle === null && socket.writable === false && !socket.bytesWritten && !traceOf(socket);
}

module.exports = { Activity, connectErrors };
