/** Single keys, changes to them, and transactions that write a key under each of two tags. */

import { KvSession, kvService, type Put, toKeyRange, type WriteResult, watchRange } from '@orbitkv/kv'
import { slotCount, slotOf } from '@orbitkv/routing'
import { transactionService } from '@orbitkv/transactions'
import { type Connection, type CreateWorkload, type Holdings, wholly } from './workload.ts'

/** Large enough that a life fills some log segments. */
const value = Buffer.alloc(400)

export const keys: CreateWorkload = ({ random }) => ({
  name: 'key',
  place: { tags: 1 },
  services: [transactionService({ randomUint32: () => random.uint32() }), kvService({})],
  async write(connection, id, [tag]) {
    const key = Buffer.from(`key:{${tag}}${id}`)
    const { revision } = await put(connection, [key])
    const slot = slotOf(key, 0, key.length)
    return {
      positions: [`revision ${revision} of shard ${connection.router.slots.shardOfSlot(slot)}`],
      async resume({ router }) {
        const after = [{ first: 0, last: slotCount - 1, revision }]
        const range = toKeyRange({ prefix: Buffer.from(`key:{${tag}}`) })
        const watch = watchRange(router, { id, range, after, signal: new AbortController().signal })
        await watch.next()
        await watch.return(undefined)
      },
    }
  },
  read: async (connection) => wholly(await idsUnder(connection, 'key:')),
})

export const transactions: CreateWorkload = () => ({
  name: 'transaction',
  place: { tags: 2 },
  services: [],
  async write(connection, id, tags) {
    const written = tags.map((tag) => Buffer.from(`pair:{${tag}}${id}`))
    const { revisions = [] } = await put(connection, written)
    for (const [shard, revision] of revisions) connection.saw(shard, revision)
    return { positions: [] }
  },
  async read(connection) {
    const holdings: Holdings = new Map()
    for (const id of await idsUnder(connection, 'pair:')) holdings.set(id, holdings.has(id) ? 'whole' : 'part')
    return holdings
  },
})

/** One batch overwrites a key, deletes another, and gives a third a short life. An earlier batch has put all three. */
export const changes: CreateWorkload = () => ({
  name: 'change',
  place: { tags: 1 },
  services: [],
  async write(connection, id, [tag]) {
    const keyOf = (fate: string): Buffer => Buffer.from(`${fate}:{${tag}}${id}`)
    await put(connection, ['overwritten', 'deleted', 'expired'].map(keyOf))
    const mutations = [
      { op: 'put', key: keyOf('overwritten'), value: Buffer.from(id) },
      { op: 'delete', key: keyOf('deleted') },
      { op: 'put', key: keyOf('expired'), value, ttl: 1 },
    ] as const
    const { revision } = await new KvSession(connection.router).write({ kind: 'write', conditions: [], mutations })
    const after = [{ first: 0, last: slotCount - 1, revision }]
    const resume = ({ router }: Connection) =>
      new KvSession(router, { consistency: 'session', after }).get(keyOf('deleted'))
    return { positions: [], resume }
  },
  async read(connection) {
    const range = toKeyRange({ prefix: Buffer.from('overwritten:') })
    const scan = { range, reverse: false, limit: 10_000, keysOnly: false }
    const { entries } = await new KvSession(connection.router).scan(scan)
    const ids = entries.map((entry) => Buffer.from(entry.value!).toString()).filter((text) => text.startsWith('w'))
    const left = [...(await idsUnder(connection, 'deleted:')), ...(await idsUnder(connection, 'expired:'))]
    return new Map(ids.map((id) => [id, left.includes(id) ? 'part' : 'whole']))
  },
})

function put({ router }: Connection, written: readonly Uint8Array[]): Promise<WriteResult> {
  const mutations = written.map((key): Put => ({ op: 'put', key, value }))
  return new KvSession(router).write({ kind: 'write', conditions: [], mutations })
}

async function idsUnder({ router }: Connection, prefix: string): Promise<string[]> {
  const range = toKeyRange({ prefix: Buffer.from(prefix) })
  const { entries } = await new KvSession(router).scan({ range, reverse: false, limit: 10_000, keysOnly: true })
  return entries.map(({ key }) => Buffer.from(key).toString().split('}')[1])
}
