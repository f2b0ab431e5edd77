/** The shop on OrbitKV, with the calls that the keyspace guide teaches. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type * as orbitkv from 'orbitkv'
import { missingEtcd, TestCluster } from '../../tests/cluster/harness.ts'
import type { Listeners } from '../../tests/support/orbit.ts'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { cpuSeconds } from '../harness/process-stats.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type After, Customers, openingBalance, pageEntries, type Shop, type User } from './shop.ts'

export type Place = 'embedded' | 'one worker' | 'two workers' | '16 shards' | 'three nodes'

export interface Layout {
  readonly place: Place
  /** Whether each tenant is a partition. */
  readonly partitioned?: boolean
  /** Whether the user's rights name each keyspace. Otherwise it has all rights. */
  readonly hasKeyPatterns?: boolean
}

const login = { username: 'shop', password: 'benchmark' }
const keyPatterns = ['users', 'balances', 'counters', 'events'].map((name) => `~keyspace:${name}:*`)
const loadedAtOnce = 100
const serverFlags = {
  'one worker': ['--workers=1'],
  'two workers': ['--workers=2'],
  '16 shards': ['--workers=2', '--shards=16'],
}

/** `checkout` is the folder of the source that serves and calls. */
export async function orbitkvShop(checkout: string, layout: Layout, count: number, after: After): Promise<Shop> {
  const { partitioned = false, hasKeyPatterns = false } = layout
  const library: typeof orbitkv = await import(join(checkout, 'apps/orbitkv/src/index.ts'))
  const { openDatabase, structured, tuple, u64, utf8 } = library
  const folder = temporaryFolder('orbit-application-')
  after(folder.remove)
  const { url, pids } = await startServers(checkout, layout, folder.path, after)
  const db = await openDatabase(url ?? folder.path, hasKeyPatterns ? login : {})
  after(() => db.close())
  const customers = new Customers(count)
  // The calls are the same in both layouts, so the types treat a tuple as the text that it replaces.
  const keyOf = (text: string): string => (partitioned ? ([customers.tenantOf(text), text] as never) : text)
  const keys = (partitioned ? { key: tuple(), partitioned } : { key: utf8 }) as { key: typeof utf8 }
  const users = db.keyspace('users', {
    ...keys,
    value: structured<User>(),
    indexes: { byEmail: { fields: ['email'], unique: true }, byCity: { fields: ['city'] } },
  })
  const balances = db.keyspace('balances', { ...keys, value: u64 })
  const counters = db.keyspace('counters', { ...keys, value: u64 })
  const events = db.keyspace('events', { ...keys, value: structured() })
  const put = ([id, user]: [string, User]): Promise<unknown> => users.put(keyOf(id), user)
  for (let first = 0; first < count; first += loadedAtOnce) {
    const [ofUsers, ofBalances] = [users.batch(), balances.batch()]
    for (let number = first; number < Math.min(count, first + loadedAtOnce); number++) {
      ofUsers.put(keyOf(customers.idOf(number)), customers.userOf(number))
      ofBalances.put(keyOf(customers.idOf(number)), openingBalance)
    }
    await Promise.all([ofUsers.commit(), ofBalances.commit()])
  }
  return {
    serverSeconds: () => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0),
    async total() {
      let sum = 0
      for await (const { value } of balances.range()) sum += value
      return sum
    },
    calls: {
      get: async () => assert.ok((await users.get(keyOf(customers.anyId())))?.joined instanceof Date),
      'look-up': async () => assert.ok(await users.index('byEmail').get(keyOf(customers.anyEmail()))),
      async page() {
        const { entries } = await users.index('byCity').page({ prefix: keyOf(customers.anyCity()), limit: pageEntries })
        assert.equal(entries.length, pageEntries)
      },
      count: async () => assert.equal(await users.index('byCity').count(), count),
      overwrite: () => put(customers.movedUser()),
      insert: () => put(customers.newUser()),
      merge: () => users.merge(keyOf(customers.anyId()), (user) => ({ ...user!, visits: user!.visits + 1 })),
      increment: () => counters.increment(keyOf(customers.anyId())),
      'hot increment': () => counters.increment(keyOf(customers.idOf(0))),
      transfer() {
        const [payer, payee] = customers.anyPair().map(keyOf)
        return db.transact(async (tx) => {
          const accounts = balances.in(tx)
          const [paying, paid] = [await accounts.get(payer), await accounts.get(payee)]
          accounts.put(payer, paying! - 1)
          accounts.put(payee, paid! + 1)
        })
      },
      batch() {
        const batch = events.batch()
        for (const [id, event] of customers.newEvents()) batch.put(keyOf(id), event)
        return batch.commit()
      },
    },
  }
}

async function startServers(
  checkout: string,
  { place, hasKeyPatterns }: Layout,
  folder: string,
  after: After,
): Promise<{ url?: string; pids: number[] }> {
  if (place === 'embedded') return { pids: [] }
  const program = join(checkout, 'apps/node/bin/orbit.js')
  if (place === 'three nodes') {
    if (missingEtcd) throw new Error(missingEtcd)
    const { nodes } = await new TestCluster({ after }).start(() => ({ launcher: program, nodeFlags: sourceFlags }))
    return { url: nodes[0].url, pids: nodes.map(({ pid }) => pid) }
  }
  const flags = [
    '--data',
    join(folder, 'data'),
    '--json',
    '--http-port=0',
    '--redis-port=0',
    '--metrics-port=0',
    ...serverFlags[place],
  ]
  const users = join(folder, 'users.acl')
  writeFileSync(
    users,
    `user default off\nuser ${login.username} on >${login.password} ${keyPatterns.join(' ')} +@all\n`,
  )
  const child = spawn(process.execPath, [...sourceFlags, program, 'serve', ...flags], {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: { ...process.env, ...(hasKeyPatterns && { ORBIT_REDIS_ACL_FILE: users }) },
  })
  const exited = once(child, 'exit')
  process.prependOnceListener('exit', () => child.kill('SIGKILL'))
  after(() => child.kill() && exited)
  for await (const line of createInterface({ input: child.stdout }))
    return { url: (JSON.parse(line) as Listeners).http.url, pids: [child.pid!] }
  throw new Error('the server exited before it started listening')
}
