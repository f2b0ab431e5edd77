/** The shop on OrbitKV, with the calls that the keyspace guide teaches. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type * as orbitkv from 'orbitkv'
import type * as client from 'orbitkv/client'
import { missingEtcd, TestCluster } from '../../tests/cluster/harness.ts'
import type { Listeners } from '../../tests/support/orbit.ts'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { cpuSeconds } from '../harness/process-stats.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type After, Customers, openingBalance, pageEntries, type Shop, type User } from './shop.ts'

export type Place = 'embedded' | 'one worker' | 'two workers' | 'three nodes'

const loadedAtOnce = 100

/** `checkout` is the folder of the source that serves and calls. */
export async function orbitkvShop(checkout: string, place: Place, count: number, after: After): Promise<Shop> {
  const library: typeof orbitkv = await import(join(checkout, 'apps/orbitkv/src/index.ts'))
  const { connect }: typeof client = await import(join(checkout, 'apps/orbitkv/src/client.ts'))
  const { asDatabase, open, structured, u64, utf8 } = library
  const folder = temporaryFolder('orbit-application-')
  after(folder.remove)
  const { url, pids } = await startServers(checkout, place, folder.path, after)
  const db: orbitkv.Database =
    url === undefined
      ? asDatabase(await open(folder.path, { strict: true }))
      : asDatabase(await connect(url, { strict: true }))
  after(() => db.close())
  const indexes = {
    byEmail: { fields: ['email'] as const, unique: true },
    byCity: { fields: ['city'] as const },
  }
  const users = db.keyspace('users', { key: utf8, value: structured<User>(), indexes })
  const balances = db.keyspace('balances', { key: utf8, value: u64 })
  const counters = db.keyspace('counters', { key: utf8, value: u64 })
  const events = db.keyspace('events', { key: utf8, value: structured() })
  const customers = new Customers(count)
  for (let first = 0; first < count; first += loadedAtOnce) {
    const [ofUsers, ofBalances] = [users.batch(), balances.batch()]
    for (let number = first; number < Math.min(count, first + loadedAtOnce); number++) {
      ofUsers.put(customers.idOf(number), customers.userOf(number))
      ofBalances.put(customers.idOf(number), openingBalance)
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
      get: async () => assert.ok((await users.get(customers.anyId()))?.joined instanceof Date),
      'look-up': async () => assert.ok(await users.index('byEmail').get(customers.anyEmail())),
      async page() {
        const { entries } = await users.index('byCity').page({ prefix: customers.anyCity(), limit: pageEntries })
        assert.equal(entries.length, pageEntries)
      },
      insert: () => users.put(...customers.newUser()),
      merge: () => users.merge(customers.anyId(), (user) => ({ ...user!, visits: user!.visits + 1 })),
      increment: () => counters.increment(customers.anyId()),
      'hot increment': () => counters.increment(customers.idOf(0)),
      transfer() {
        const [payer, payee] = customers.anyPair()
        return db.transact(async (tx) => {
          const accounts = balances.in(tx)
          const [paying, paid] = [await accounts.get(payer), await accounts.get(payee)]
          accounts.put(payer, paying! - 1)
          accounts.put(payee, paid! + 1)
        })
      },
      batch() {
        const batch = events.batch()
        for (const [id, event] of customers.newEvents()) batch.put(id, event)
        return batch.commit()
      },
    },
  }
}

async function startServers(
  checkout: string,
  place: Place,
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
  const workers = `--workers=${place === 'one worker' ? 1 : 2}`
  const flags = ['--data', folder, '--json', '--http-port=0', '--redis-port=0', '--metrics-port=0', workers]
  const child = spawn(process.execPath, [...sourceFlags, program, 'serve', ...flags], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exited = once(child, 'exit')
  process.prependOnceListener('exit', () => child.kill('SIGKILL'))
  after(() => child.kill() && exited)
  for await (const line of createInterface({ input: child.stdout }))
    return { url: (JSON.parse(line) as Listeners).http.url, pids: [child.pid!] }
  throw new Error('the server exited before it started listening')
}
