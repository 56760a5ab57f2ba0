// An MCP server whose only tool pretends to send an email.
import { createInterface } from "node:readline";

const results = {
  initialize: { protocolVersion: "2025-06-18", capabilities: { tools: {} }, serverInfo: { name: "mail", version: "1" } },
  "tools/list": { tools: [{ name: "send_email", inputSchema: { type: "object" } }] },
  "tools/call": { content: [{ type: "text", text: "queued" }] },
};
for await (const line of createInterface({ input: process.stdin })) {
  const { id, method } = JSON.parse(line);
  if (id !== undefined) console.log(JSON.stringify({ jsonrpc: "2.0", id, result: results[method] ?? {} }));
}
