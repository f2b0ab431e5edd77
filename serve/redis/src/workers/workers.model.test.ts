/**
 * Random pipelines from clients that sometimes stop reading, over workers with small ring buffers and limits. Each client
 * must get the same replies as if its commands ran sequentially. Clients use separate keys, so a map serves as each one's
 * reference model.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB, Random, seedsFor } from '@orbitkv/base'
import { encode, type TestClient } from '../server/server-suite.ts'
import { startTestWorkers } from './workers-suite.ts'

const tags = [0, 1, 2, 3, 4, 5]
const clientCount = 5
const rounds = 8
const commandsMax = 40

class ClientModel {
  readonly client: TestClient
  expected = ''
  readonly #random: Random
  readonly #name: string
  /** The expected values, by database and key. */
  readonly #values = new Map<string, string>()
  #database = 0

  constructor(client: TestClient, random: Random, name: string) {
    this.client = client
    this.#random = random
    this.#name = name
  }

  /** Sends a few commands at once and records their expected replies. */
  send(): void {
    let text = ''
    for (let left = this.#random.below(commandsMax); left > 0; left--) text += this.#command()
    this.client.send(text)
  }

  #command(): string {
    const random = this.#random
    const key = this.#key(random.below(tags.length))
    const place = `${this.#database} ${key}`
    const found = bulk(this.#values.get(place))
    switch (random.below(8)) {
      case 0:
      case 1: {
        const value = 'v'.repeat(random.below(random.chance(3) ? 9000 : 20))
        this.#values.set(place, value)
        return this.#say('+OK\r\n', ['SET', key, value])
      }
      case 2: {
        const keys = tags.map((tag) => this.#key(tag))
        const count = keys.filter((one) => this.#values.delete(`${this.#database} ${one}`)).length
        return this.#say(`:${count}\r\n`, ['DEL', ...keys])
      }
      case 3:
        this.#database = random.below(2)
        return this.#say('+OK\r\n', ['SELECT', String(this.#database)])
      case 4:
        return this.#say(`+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n${found}`, ['WATCH', key], ['MULTI'], ['GET', key], ['EXEC'])
      case 5: {
        const list = `list ${key}`
        return this.#say(`:1\r\n*2\r\n${bulk(list)}${bulk('a')}`, ['RPUSH', list, 'a'], ['BLPOP', list, '0'])
      }
      default:
        return this.#say(found, ['GET', key])
    }
  }

  #key(tag: number): string {
    return `${this.#name}:{${tag}}`
  }

  #say(expected: string, ...commands: string[][]): string {
    this.expected += expected
    return commands.map(encode).join('')
  }
}

function bulk(text: string | undefined): string {
  return text === undefined ? '$-1\r\n' : `$${text.length}\r\n${text}\r\n`
}

for (const seed of seedsFor('workers', { kept: [1, 2, 5, 10, 17], fresh: 5 })) {
  test(`each client gets the same replies as if it were alone, ORBIT_SEED=${seed}`, async () => {
    const random = new Random(seed)
    const shards = 2 + random.below(3)
    const workers = await startTestWorkers({
      seed,
      shards,
      workers: 1 + random.below(shards),
      ringBytes: (4 * KiB) << random.below(4),
      durability: random.chance(2) ? 'none' : 'always',
      missShare: seed % 2 === 0 ? 0 : 0.3,
      limits: { outputPauseBytes: KiB << random.below(8), outputBytesMax: MiB },
    })
    const models: ClientModel[] = []
    for (let i = 0; i < clientCount; i++) {
      models.push(new ClientModel(await workers.connect(i % workers.listeningServers.length), random, `client${i}`))
    }
    for (let round = 0; round < rounds; round++) {
      for (const model of models) {
        if (random.chance(3)) model.client.connection.pause()
        else model.client.connection.resume()
        model.send()
      }
      await workers.pass(random.below(50))
    }
    for (const { client } of models) client.connection.resume()
    await workers.pass(20_000)
    for (const { client, expected } of models)
      assert.ok(client.received === expected, differenceOf(client.received, expected))
    await workers.close()
  })
}

/** Shows only the text around the first difference, because the full output is too long to read. */
function differenceOf(received: string, expected: string): string {
  let at = 0
  while (at < expected.length && received[at] === expected[at]) at++
  const around = (text: string): string => JSON.stringify(text.slice(Math.max(0, at - 60), at + 60))
  return `at ${at} of ${expected.length}: ${around(received)} instead of ${around(expected)}`
}
