// Uses the official TypeScript client to list a server's tools and call one tool twice. Prints the tool
// names and both results. Usage: node mcp-client.mjs PACKAGES CALL COMMAND ARGS…
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

const [packages, call, command, ...args] = process.argv.slice(2)
const from = (file) => import(pathToFileURL(join(packages, '@modelcontextprotocol/sdk/dist/esm/client', file)).href)
const { Client } = await from('index.js')
const { StdioClientTransport } = await from('stdio.js')

const client = new Client({ name: 'official', version: '1.0.0' })
await client.connect(new StdioClientTransport({ command, args }))
const { tools } = await client.listTools()
console.log(JSON.stringify(tools.map((t) => t.name)))
for (let i = 0; i < 2; i++) {
  console.log(JSON.stringify(await client.callTool(JSON.parse(call))))
}
await client.close()
