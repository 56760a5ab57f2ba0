"use strict";

// Keeps the library's own requests away from the mocks that a test installs for a service, such as nock and msw.

const http = require("node:http");

/**
 * Returns Node's own class. A mock replaces it with a proxy or a subclass, possibly before this file is loaded.
 *
 * @returns {new (url: URL, options: http.RequestOptions) => http.ClientRequest}
 */
function findClientRequest() {
  let prototype = http.ClientRequest.prototype;
  while (Object.getPrototypeOf(prototype) instanceof http.OutgoingMessage) prototype = Object.getPrototypeOf(prototype);
  return /** @type {any} */ (prototype.constructor);
}

/**
 * Exempts an agent's connections from the interceptor of nock 15 and msw, which patches every socket.
 *
 * @param {any} agent
 * @returns {http.Agent}
 */
function unmock(agent) {
  agent.createConnection = (/** @type {unknown[]} */ ...args) => {
    const connect = () => Object.getPrototypeOf(agent).createConnection.apply(agent, args);
    const exemption = Reflect.get(globalThis, "__MSW_INTERNAL_CONNECTION_CONTEXT");
    return exemption?.run ? exemption.run(connect) : connect();
  };
  return agent;
}

module.exports = { ClientRequest: findClientRequest(), unmock };
