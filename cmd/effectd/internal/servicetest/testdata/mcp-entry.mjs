// Starts an entry of a client's configuration with the official TypeScript client. Prints the tool list,
// and then the result of each tool call that it reads, one per line. Usage: node mcp-entry.mjs PACKAGES ENTRY
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pathToFileURL } from 'node:url'

const [packages, entry] = process.argv.slice(2)
const from = (file) => import(pathToFileURL(join(packages, '@modelcontextprotocol/sdk/dist/esm/client', file)).href)
const { Client } = await from('index.js')
const { StdioClientTransport } = await from('stdio.js')

const client = new Client({ name: 'official', version: '1.0.0' })
await client.connect(new StdioClientTransport(JSON.parse(entry)))
console.log(JSON.stringify(await client.listTools()))
for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await client.callTool(JSON.parse(line))))
}
await client.close()
