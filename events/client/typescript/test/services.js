// Services on the loopback interface that fail in chosen ways.
import { execFileSync, spawn } from "node:child_process";
import dns from "node:dns";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import { createInterface } from "node:readline";
import tls from "node:tls";

export const host = "127.0.0.1";

/** A key and its self-signed certificate. */
export const pem = execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-", "-subj", "/CN=test", "-addext", `subjectAltName=IP:${host},DNS:localhost`], { stdio: "pipe" });

export async function listen(t, server) {
  const sockets = [];
  await once(server.on("connection", (socket) => sockets.push(socket.on("error", () => {}))).listen(0, host), "listening");
  const stop = () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  t.after(stop);
  return { port: server.address().port, sockets, stop };
}

export async function httpService(t, answer, scheme = "http") {
  const handle = (request, response) => request.resume().on("end", () => answer(response, request));
  const server = scheme === "https" ? https.createServer({ key: pem, cert: pem }, handle) : http.createServer(handle);
  server.keepAliveTimeout = 0; // closing an idle connection would race with its reuse
  const service = await listen(t, server);
  return { ...service, url: `${scheme}://${host}:${service.port}/` };
}

export const accept = (response) => response.writeHead(200, { "content-type": "application/json" }).end("{}");

/** Returns a service that ends each connection without reading from it, as a load balancer without a backend does. */
export const closingService = (t, end = "end") => listen(t, net.createServer((socket) => socket.resume()[end]()));

/** Returns an HTTP proxy that answers CONNECT with a status, or hangs up for 0. With 200, it connects to a port of `host`. */
export async function proxyService(t, status) {
  const service = await listen(t, http.createServer().on("connect", ({ url }, socket) => {
    if (status !== 200) return socket.end(status ? `HTTP/1.1 ${status} No\r\ncontent-length: 0\r\n\r\n` : "");
    const target = net.connect(Number(url.split(":").at(-1)), host, () => {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      socket.pipe(target).pipe(socket);
    });
    target.on("error", () => socket.destroy());
  }));
  return { ...service, url: `http://${host}:${service.port}` };
}

/** `replyTo(stage, line)` returns a code, 0 to hang up, -1 to stay silent, or nothing to accept. */
export function smtpService(t, replyTo, { isSecure } = {}) {
  const stages = { AUTH: ["login", 235], MAIL: ["sender", 250], RCPT: ["recipients", 250], DATA: ["start", 354], ".": ["data", 250] };
  const serve = (socket) => {
    const answer = ([stage, usual], line) => {
      const code = replyTo(stage, line) ?? usual;
      if (code === 0) socket.destroy();
      if (code > 0) socket.write(`${code} reply\r\n`);
      if (code === 421) socket.end();
    };
    answer(["greeting", 220]);
    createInterface(socket).on("error", () => {}).on("line", (line) => {
      const verb = line.slice(0, 4);
      if (verb === "EHLO") socket.write("250-test\r\n250 AUTH PLAIN\r\n");
      if (verb === "Subj") replyTo("subject", line);
      if (stages[verb]) answer(stages[verb], line);
    });
  };
  return listen(t, isSecure ? tls.createServer({ key: pem, cert: pem }, serve) : net.createServer(serve));
}

/** Returns a port that refuses connections. An outgoing connection occupies it, so the system assigns it to no other test. */
export async function closedPort(t) {
  const { port } = await listen(t, net.createServer());
  const socket = net.connect({ host, port, localAddress: host }).on("error", () => {});
  await once(socket, "connect");
  return socket.localPort;
}

/** Returns a port at which connecting hangs, because its process accepts nothing and its backlog is full. */
export async function silentPort(t) {
  const program = `const s = net.createServer().listen({ host: "${host}", port: 0, backlog: 1 }, () => { fs.writeSync(1, String(s.address().port)); fs.readFileSync(0); process.exit(); })`;
  const child = spawn(process.execPath, ["--eval", program]);
  t.after(() => child.kill());
  const port = Number(await once(child.stdout, "data"));
  for (let i = 0; i < 2; i++) await once(net.connect(port, host).on("error", () => {}).unref(), "connect");
  return port;
}

/** Replaces the resolver. The name two.invalid has two addresses, and no other name exists. */
export function fakeResolver(t) {
  const { lookup } = dns;
  t.mock.method(dns, "lookup", (name, ...rest) => {
    if (net.isIP(name)) return lookup(name, ...rest);
    if (name === "two.invalid") return setImmediate(rest.at(-1), null, [host, "127.0.0.2"].map((address) => ({ address, family: 4 })));
    setImmediate(rest.at(-1), Object.assign(new Error(`getaddrinfo ENOTFOUND ${name}`), { code: "ENOTFOUND", syscall: "getaddrinfo" }));
  });
}

/** Returns an undici `Agent` for fetch. Node does not export the class. */
export function fetchAgent(options) {
  void new Response(); // loads undici
  const agent = globalThis[Symbol.for("undici.globalDispatcher.2")] ?? globalThis[Symbol.for("undici.globalDispatcher.1")];
  return new agent.constructor(options);
}
