/** The peer of the HTTP bench: node:http with a constant reply. Announces its port as `orbit serve --json` does. */

import { createServer } from 'node:http'

const value = Buffer.alloc(Number(process.argv[2]), 'x')
const server = createServer((_, response) => response.end(value))
server.listen(0, '127.0.0.1', () => console.log(JSON.stringify({ http: server.address() })))
