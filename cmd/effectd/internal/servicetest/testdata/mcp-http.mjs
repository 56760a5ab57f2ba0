// An MCP server of the official TypeScript SDK, over HTTP. GET /journal returns its events.
// Usage: node mcp-http.mjs PATH-OF-SDK HOST:PORT
import { randomUUID } from "node:crypto";
import { createServer } from "node:http";

const [sdk, address] = process.argv.slice(2);
const { Server } = await import(`${sdk}/server/index.js`);
const { StreamableHTTPServerTransport } = await import(`${sdk}/server/streamableHttp.js`);
const { CallToolRequestSchema, EmptyResultSchema, ListToolsRequestSchema } = await import(`${sdk}/types.js`);

const journal = [];
const sessions = new Map();
const inputSchema = { type: "object" };

async function connect() {
  const server = new Server({ name: "test", version: "1" }, { capabilities: { tools: {} } });
  server.setRequestHandler(ListToolsRequestSchema, () => ({
    tools: [
      { name: "ping", inputSchema },
      { name: "hang", inputSchema },
      { name: "research", inputSchema, execution: { taskSupport: "required" } },
    ],
  }));
  server.setRequestHandler(CallToolRequestSchema, async ({ params }, call) => {
    journal.push(params.name);
    if (params.name === "hang") {
      await new Promise((resolve) => (call.signal.aborted ? resolve() : call.signal.addEventListener("abort", resolve)));
      journal.push("canceled");
    } else {
      await call.sendRequest({ method: "ping" }, EmptyResultSchema); // on the call's stream
      await server.ping(); // on the server's own stream
      await call.sendRequest({ method: "roots/list" }, EmptyResultSchema).catch((e) => journal.push(e.code));
    }
    return { content: [] };
  });
  const transport = new StreamableHTTPServerTransport({
    sessionIdGenerator: randomUUID,
    onsessioninitialized: (id) => sessions.set(id, transport),
    onsessionclosed: () => journal.push("deleted"),
  });
  await server.connect(transport);
  return transport;
}

const [host, port] = address.split(":");
createServer(async (request, response) => {
  if (request.url === "/journal") {
    response.end(journal.join(" "));
  } else {
    await (sessions.get(request.headers["mcp-session-id"]) ?? (await connect())).handleRequest(request, response);
  }
}).listen(Number(port), host);
