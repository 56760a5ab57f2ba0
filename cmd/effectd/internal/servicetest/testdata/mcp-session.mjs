// Runs a session of the official TypeScript client, with roots, sampling and elicitation. Each input line is an array of
// a method and its arguments, and gets one line of output. Usage: node mcp-session.mjs PACKAGES DIRECTORY COMMAND…
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pathToFileURL } from 'node:url'

const [packages, cwd, command, ...args] = process.argv.slice(2)
const from = (file) => import(pathToFileURL(join(packages, '@modelcontextprotocol/sdk/dist/esm', file)).href)
const { Client } = await from('client/index.js')
const { StdioClientTransport } = await from('client/stdio.js')
const types = await from('types.js')

let root = cwd
const capabilities = { roots: { listChanged: true }, sampling: {}, elicitation: {} }
const client = new Client({ name: 'official', version: '1.0.0' }, { capabilities })
client.setRequestHandler(types.ListRootsRequestSchema, () => ({ roots: [{ uri: pathToFileURL(root).href }] }))
client.setRequestHandler(types.CreateMessageRequestSchema, () => ({ model: 'none', role: 'assistant', content: { type: 'text', text: 'a sample' } }))
client.setRequestHandler(types.ElicitRequestSchema, () => ({ action: 'accept', content: { name: 'Anna' } }))

// `received` has the server's requests and notifications, and any response to a request that this client did not send.
const received = []
const transport = new StdioClientTransport({ command, args, cwd, env: process.env })
transport.onmessage = (message) => {
  if (message.method || typeof message.id !== 'number') received.push({ ...message, id: undefined })
}
const patient = { timeout: 3_600_000 } // the test has its own timeout
await client.connect(transport, patient)

const methods = {
  greeting: () => [client.getServerVersion(), client.getServerCapabilities()],
  instructions: () => client.getInstructions() ?? "",
  received: () => received,
  callTool: (params) => client.callTool({ ...params, _meta: { progressToken: params.name } }, undefined, patient),
  setRoot: (name) => {
    root = join(cwd, name)
    return client.sendRootsListChanged()
  },
}
for await (const line of createInterface({ input: process.stdin })) {
  const [method, params] = JSON.parse(line)
  try {
    console.log(JSON.stringify((await (methods[method] ? methods[method](params) : client[method](params, patient))) ?? null))
  } catch (error) {
    console.log(JSON.stringify({ thrown: error.message }))
  }
}
await client.close()
