// Starts an entry of a client's configuration with the official TypeScript client. Prints the instructions and tools,
// and then the result of each tool call that it reads, one per line. Usage: node mcp-entry.mjs PACKAGES ENTRY
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pathToFileURL } from 'node:url'

const [packages, entry] = process.argv.slice(2)
const from = (file) => import(pathToFileURL(join(packages, '@modelcontextprotocol/sdk/dist/esm/client', file)).href)
const { Client } = await from('index.js')
const { StdioClientTransport } = await from('stdio.js')

const client = new Client({ name: 'official', version: '1.0.0' })
const patient = { timeout: 3_600_000 } // the test has its own timeout
await client.connect(new StdioClientTransport(JSON.parse(entry)), patient)
console.log(JSON.stringify({ instructions: client.getInstructions(), ...(await client.listTools({}, patient)) }))
for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await client.callTool(JSON.parse(line), undefined, patient)))
}
await client.close()
