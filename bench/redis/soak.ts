/**
 * Checks that a server's memory stays flat over half an hour of reads, writes and short-lived collections: `npm run bench --
 * soak`.
 *
 * The first quarter is excluded. During it, history and the images of sealed segments grow to their limits, compaction makes
 * its first allocations, and the heap reaches its steady size. A quick run ends earlier, so it shows growth.
 */

import { RawClient } from '../../tests/redis/resp.ts'
import type { Bench } from '../harness/bench.ts'
import { residentMemory } from '../harness/process-stats.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { median } from '../harness/statistics.ts'
import { runClients } from './clients.ts'
import type { RunningServer } from './servers.ts'
import { withServers } from './with-servers.ts'

const part = 'memory'
const periodSeconds = 10
const periods = 180
const periodsQuick = 12
/** Far below a core's capacity, because this benchmark measures memory. */
const commandsPerSecond = 20_000
const readPercent = 67
const valueBytes = 100
/** Collections of each type per period. Half are deleted and half expire. */
const collections = 2000
const growthMax = 1.1
/** Below the defaults, so that the images reach their limit and compaction starts within the first quarter. */
const variables = { ORBIT_STORE_IMAGE_BYTES_MAX: '256MiB', ORBIT_STORE_GARBAGE_BYTES_MIN: '64MiB' }

export const soak: Bench = {
  name: 'soak',
  question: 'Does memory stay flat during half an hour under load?',
  parts: [part],
  keysMin: 10_000,
  async run({
    quick,
    keys = quick ? 100_000 : 1_000_000,
    rounds = quick ? periodsQuick : periods,
    note,
  }): Promise<Findings> {
    const megabytes = await withServers(['orbit'], { keys, valueBytes, durable: true, variables }, async ([server]) => {
      const found: number[] = []
      const load = { pipeline: 1, readPercent, valueBytes, keys, commandsPerSecond, seconds: periodSeconds }
      while (found.length < rounds) {
        await runClients(server, load)
        await churn(server)
        found.push(residentMemory(server.pid).anonymousBytes / 1e6)
        note(`soak, ${found.length} of ${rounds}: ${Math.round(found.at(-1) as number)} MB`)
      }
      return found
    })
    const quarters = [0, 1, 2, 3].map((quarter) => median(quarterOf(megabytes, quarter)))
    const [, second, , last] = quarters as [number, number, number, number]
    const description = `${commandsPerSecond} commands per second, ${readPercent}% reads; ${4 * collections} collections created and deleted or expired every ${periodSeconds} s`
    return joinFindings([
      {
        settings: { load: description, variables: JSON.stringify(variables) },
        limits: [
          {
            part,
            name: 'private memory, last quarter / second quarter',
            unit: 'ratio',
            value: last / second,
            bound: growthMax,
            isAtMost: true,
          },
        ],
        grids: [
          {
            part,
            title: `private memory of the server over ${Math.round((rounds * periodSeconds) / 60)} minutes`,
            columns: ['MB'],
            rows: quarters.map((value, quarter) => ({ name: `quarter ${quarter + 1}`, values: [value] })),
          },
        ],
      },
    ])
  },
}

/** Each quarter has at least one value, even in a short run. */
function quarterOf(values: readonly number[], quarter: number): readonly number[] {
  const start = Math.floor((values.length * quarter) / 4)
  return values.slice(start, Math.max(start + 1, Math.floor((values.length * (quarter + 1)) / 4)))
}

async function churn({ port }: RunningServer): Promise<void> {
  const client = await RawClient.connect(port)
  const value = 'x'.repeat(valueBytes)
  for (let i = 0; i < collections; i++) {
    const creates = [
      ['HSET', `hash:${i}`, 'one', value, 'two', value],
      ['RPUSH', `list:${i}`, value, value],
      ['SADD', `set:${i}`, 'one', 'two'],
      ['ZADD', `sorted:${i}`, 1, 'one', 2, 'two'],
    ]
    const removals = creates.map(([, key = '']) =>
      i % 2 === 0 ? ['DEL', key] : ['PEXPIRE', key, (periodSeconds * 1000) / 2],
    )
    for (const reply of await client.pipeline([...creates, ...removals])) {
      if ('error' in reply) throw new Error(`unexpected reply: ${reply.error}`)
    }
  }
  client.close()
}
