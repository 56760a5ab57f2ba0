// Uses the official TypeScript client to list a server's tools and make some calls. Prints the instructions,
// the tools and the results as JSON. Usage: node mcp-session.mjs PACKAGES CALLS COMMAND ARGS…
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

const [packages, calls, command, ...args] = process.argv.slice(2)
const from = (file) => import(pathToFileURL(join(packages, '@modelcontextprotocol/sdk/dist/esm/client', file)).href)
const { Client } = await from('index.js')
const { StdioClientTransport } = await from('stdio.js')

const client = new Client({ name: 'official', version: '1.0.0' })
await client.connect(new StdioClientTransport({ command, args }))
const { tools } = await client.listTools()
const results = []
for (const call of JSON.parse(calls)) {
  results.push(await client.callTool(call))
}
console.log(JSON.stringify({ instructions: client.getInstructions(), tools, results }))
await client.close()
