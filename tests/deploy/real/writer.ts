/** A client beside the deployment that writes numbered keys all the time, and checks every acknowledged one on request. */

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import type { Shell } from './shell.ts'

export interface Writer {
  /** Resolves once ten more writes are acknowledged, and all so far have been read back. It also ends a pause. */
  check(): Promise<void>
  /** Resolves once no write is under way. */
  pause(): Promise<void>
}

/** `place` has Node. `login` is USER:PASSWORD. */
export function startWriter(t: TestContext, place: Shell, urls: readonly string[], login: string): Writer {
  const client = place.start(['node', '--eval', `(${write})(...${JSON.stringify([urls, login])})`])
  const answers = client.lines()
  let acknowledged = 0
  t.after(() => {
    client.child.stdin?.end()
    t.diagnostic(`${acknowledged} acknowledged writes were read back`)
  })
  async function ask(request: string): Promise<void> {
    client.child.stdin?.write(request)
    const { value } = await answers.next().catch(() => ({ value: 'no answer' }))
    assert.match(String(value), /^\d+$/, client.output.slice(-2000))
    acknowledged = Number(value)
  }
  return { check: () => ask('check'), pause: () => ask('pause') }
}

/** Runs in another process, so it uses nothing from this file. */
async function write(urls: string[], login: string): Promise<void> {
  const rest = () => new Promise((resolve) => setTimeout(resolve, 100))
  const headers = { authorization: `Basic ${btoa(login)}` }
  let attempts = 0
  async function send(number: number, init: RequestInit): Promise<string> {
    for (; ; await rest()) {
      try {
        const url = `${urls[attempts++ % urls.length]}/v1/kv/app:${number}`
        const reply = await fetch(url, { ...init, headers, signal: AbortSignal.timeout(5000) })
        if (reply.ok || (reply.status === 404 && !init.body)) return await reply.text()
        console.error(await reply.text())
      } catch (error) {
        console.error(String((error as Error).cause ?? error))
      }
    }
  }
  const requests: string[] = []
  process.stdin.on('data', (text) => requests.push(String(text))).on('end', () => process.exit())
  let count = 0
  const put = () => send(++count, { method: 'PUT', body: String(count) })
  for (let isPaused = false; ; await rest()) {
    if (!isPaused) await put()
    const request = requests.shift()
    if (request === undefined) continue
    isPaused = request === 'pause'
    for (let more = 0; more < 10; more++) await put()
    let next = 1
    const read = async () => {
      for (let number = next++; number <= count; number = next++) {
        if ((await send(number, {})) !== String(number)) throw new Error(`write ${number} of ${count} is lost`)
      }
    }
    await Promise.all(Array.from({ length: 4 }, read))
    console.log(String(count))
  }
}
