/** A mock of a language model, a payment service and a carrier, on loopback. `node provider.ts` serves it. */

import { createServer, type Server } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

/** `pause` runs before each word, and before the reply to each other request. */
export function createProvider(pause: (path: string, word?: number) => Promise<unknown>): Server {
  const replies = new Map<string, string>()
  return createServer(async (request, response) => {
    const path = request.url!
    const body = await text(request).catch(() => '')
    if (path === '/answers') {
      const words = `I found ${body} for 12 euros at a shop near you. Shall I order it?`.split(/(?= )/)
      for (const [index, word] of words.entries()) {
        await pause(path, index)
        response.write(word)
      }
      return void response.end()
    }
    const key = `${path} ${request.headers['idempotency-key']}`
    if (!replies.has(key)) replies.set(key, `${path.slice(1, -1)}-${replies.size + 1}`)
    await pause(path)
    response.end(replies.get(key))
  })
}

if (process.argv[1] === import.meta.filename) {
  const provider = createProvider((_, word) => sleep(word === undefined ? 3000 : 400))
  provider.on('request', ({ url, headers }) => console.log(url, headers['idempotency-key'] ?? ''))
  provider.listen(3001, '127.0.0.1')
}
