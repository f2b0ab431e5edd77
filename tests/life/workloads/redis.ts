/** Redis transactions that write to a hash under one tag, and to a list under another. */

import { parsePosition, revisionOfShard } from '@orbitkv/kv'
import type { Command, Reply } from '../../cluster/simulated-redis.ts'
import { type Connection, type CreateWorkload, type Holdings, tags } from './workload.ts'

export const redis: CreateWorkload = () => ({
  name: 'redis',
  place: { tags: 2 },
  services: [],
  async write(connection, id, [first, second]) {
    const replies = await run(connection, [
      ['ORBIT.CONSISTENCY', 'READ', 'SESSION'],
      ['MULTI'],
      ['HSET', `hash:{${first}}`, id, id],
      ['RPUSH', `list:{${second}}`, id],
      ['EXEC'],
      ['ORBIT.TOKEN'],
    ])
    const position = parsePosition(String(replies.at(-1)), 'session token')
    const { slots } = connection.router
    for (const shard of slots.shards) {
      const revision = revisionOfShard(position, slots, shard)
      if (revision !== undefined) connection.saw(shard, revision)
    }
    const resume = (later: Connection) =>
      run(later, [
        ['ORBIT.CONSISTENCY', 'READ', 'SESSION'],
        ['ORBIT.TOKEN', String(replies.at(-1))],
        ['HLEN', `hash:{${first}}`],
        ['LLEN', `list:{${second}}`],
      ])
    return { positions: [], resume }
  },
  async read(connection) {
    const reads = tags.flatMap((tag) => [
      ['HKEYS', `hash:{${tag}}`],
      ['LRANGE', `list:{${tag}}`, 0, -1],
    ])
    const holdings: Holdings = new Map()
    for (const id of (await run(connection, reads)).flat().map(String)) {
      holdings.set(id, holdings.get(id) === 'part' ? 'whole' : 'part')
    }
    return holdings
  },
})

async function run({ connectRedis }: Connection, commands: Command[]): Promise<Reply[]> {
  const client = await connectRedis()
  return client.run(...commands).finally(() => client.close())
}
