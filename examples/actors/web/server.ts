/** The web server. It serves the pages and hands out tokens; calls and events go straight from the browser to the nodes. */

import { readFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import { join } from 'node:path'
import { buildSync } from 'esbuild'
import { type Client, connect } from 'orbitkv/client'
import { mockModel } from './model.ts'

/** Anybody may try to call these actors. Their `authenticate` hooks decide who gets in. */
const visitorRules = ['~actor:user:*', '~actor:room:*', '~actor:assistant:*', '+orbit.actor', '+orbit.watch']
const pages = join(import.meta.dirname, 'pages')

export function webServer(db: Client, nodeUrls: readonly string[]): Server {
  const read = (name: string): string => readFileSync(join(pages, name), 'utf8')
  const bundle = (name: string): string =>
    buildSync({
      entryPoints: [join(pages, name)],
      bundle: true,
      write: false,
      format: 'esm',
      conditions: ['orbit-source'],
      define: { NODE_URLS: JSON.stringify(nodeUrls) },
    }).outputFiles[0].text
  const files = new Map([
    ['/', ['text/html', read('chat.html')]],
    ['/chat.js', ['text/javascript', bundle('chat.ts')]],
    ['/assistant', ['text/html', read('assistant.html')]],
    ['/assistant.js', ['text/javascript', bundle('assistant.ts')]],
    ['/style.css', ['text/css', read('style.css')]],
  ])
  return createServer((request, response) => {
    const reply = (status: number, type: string, text: string): void =>
      void response.writeHead(status, { 'content-type': `${type}; charset=utf-8` }).end(text)
    const [type, text] = files.get(request.url ?? '') ?? []
    if (text !== undefined) reply(200, type, text)
    else if (request.url !== '/token' || request.method !== 'POST') reply(404, 'text/plain', 'not found')
    else {
      db.tokens.issue(visitorRules).then(
        (token) => reply(200, 'text/plain', token),
        (error: Error) => reply(503, 'text/plain', error.message),
      )
    }
  })
}

if (process.argv[1] === import.meta.filename) {
  const urls = process.argv.length > 2 ? process.argv.slice(2) : ['http://127.0.0.1:7479']
  webServer(await connect(urls), urls).listen(3000, '127.0.0.1')
  mockModel().listen(3001, '127.0.0.1')
  console.log('chat: http://127.0.0.1:3000/\nassistant: http://127.0.0.1:3000/assistant')
}
