"use strict";

// Follows a new socket until it carries a request.

/** Matches a whole request for a proxy's tunnel, with nothing behind it. */
const tunnelRequest = /^CONNECT \S+ HTTP\/1\.[01]\r\n(?:[^\r\n]+\r\n)*\r\n$/;

const maxTunnelRequest = 16 << 10;

/** An agent may give a socket to another call, so all calls share its trace. @type {WeakMap<object, SocketTrace>} */
const traces = new WeakMap();

class SocketTrace {
  /** Whether the program has written anything but a CONNECT. With TLS, it leaves only after the handshake. */
  hasWritten = false;
  /** Whether the socket has asked a proxy for a tunnel. */
  isTunnel = false;
  /** Whether nodemailer uses the socket. It then writes as soon as the server has greeted it with 220. */
  isSmtp = false;
  /** Whether a TLS socket, which has its own trace, has taken over this one. */
  isWrapped = false;
  #hasConnected = false;
  #socket;

  /** @param {any} socket */
  constructor(socket) {
    this.#socket = socket;
    socket.prependOnceListener(socket.encrypted ? "secure" : "connect", () => (this.#hasConnected = true));
    socket.on("newListener", this.#onListener);
    // No hook shows a write without TLS. The wrapper is on this socket alone, and only until its first request.
    const write = socket._writeGeneric;
    this.hasWritten = typeof write !== "function";
    const value = (/** @type {boolean} */ isVector, /** @type {any} */ data, /** @type {unknown[]} */ ...rest) => {
      this.#onWrite(isVector ? data.map((/** @type {any} */ { chunk }) => chunk) : [data]);
      return write.call(socket, isVector, data, ...rest);
    };
    Object.defineProperty(socket, "_writeGeneric", { value, configurable: true, writable: true });
  }

  /** After a rejected certificate, Node destroys the socket before it has sent any data. */
  get isConnected() {
    return this.#hasConnected && !(this.#socket.authorizationError && this.#socket.secureConnecting);
  }

  /** @returns {"opening" | "failed" | "wrapped" | "sent"} */
  get state() {
    const { destroyed, writableEnded } = this.#socket;
    if (this.isConnected && this.hasWritten) return "sent";
    if (this.isWrapped) return "wrapped";
    if (!this.isConnected) return destroyed ? "failed" : "opening";
    if (!this.isTunnel && !this.isSmtp) return "sent";
    return destroyed || writableEnded || isAbandonedTunnel(this.#socket) ? "failed" : "opening";
  }

  /** Recognizes nodemailer by the code that its listener gives an error. Bundlers keep that string. */
  #onListener = (/** @type {unknown} */ event, /** @type {Function} */ listener) => {
    this.isSmtp ||= event === "error" && String(listener).includes("ESOCKET");
  };

  /** @param {(string | Buffer)[]} chunks */
  #onWrite(chunks) {
    const length = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    if (length === 0) return;
    if (length <= maxTunnelRequest && tunnelRequest.test(chunks.join(""))) {
      this.isTunnel = true;
      return;
    }
    this.hasWritten = true;
    this.#socket.off("newListener", this.#onListener);
    delete this.#socket._writeGeneric;
  }
}

/** Node's own agent starts TLS as soon as it has read a proxy's 200, and leaves a refused tunnel open. @param {any} socket */
function isAbandonedTunnel(socket) {
  const isOfAgent = Object.getOwnPropertySymbols(socket).some(({ description }) => description === "kWaitForProxyTunnel");
  return isOfAgent && socket.bytesRead > 0 && socket.listenerCount("readable") === 0;
}

/**
 * Starts to follow a socket that is about to connect.
 *
 * @param {object} socket
 */
function follow(socket) {
  if (!traces.has(socket)) traces.set(socket, new SocketTrace(socket));
}

/**
 * Returns nothing for a socket that may have connected unobserved.
 *
 * @param {any} socket
 */
function traceOf(socket) {
  if (socket?.encrypted && socket._secureEstablished === false) follow(socket);
  return traces.get(socket);
}

module.exports = { follow, SocketTrace, traceOf };
