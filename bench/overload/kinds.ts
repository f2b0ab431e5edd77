/** The kinds of work that the benchmark overloads a cluster with. No two calls write the same key. */

import assert from 'node:assert/strict'
import { rpc } from '@orbitkv/etcd'
import { GrpcClient } from '@orbitkv/grpc'
import { actorsOf, type Client, connect, jsonOf, utf8 } from 'orbitkv/client'
import { connectOrders } from 'orbitkv/orders'
import { RawClient } from '../../tests/redis/resp.ts'
import type { Counter } from '../actors/counter.ts'

export interface Endpoints {
  readonly http: readonly string[]
  readonly redis: readonly number[]
  readonly etcd: readonly string[]
  readonly orders: readonly string[]
}

export type Call = (caller: number) => Promise<unknown>

export interface Kind {
  readonly title: string
  /** The most callers. Default: 30,000. */
  readonly callersMax?: number
  connect(endpoints: Endpoints, callers: number): Promise<Call>
}

/** The default timeout of the client, which the callers of the other protocols use too. */
const timeoutMs = 15_000
const callersPerGrpcConnection = 100
const userCount = 100
let count = 0

const newKey = (): string => `${process.pid}:${count++}`
const newKeys = (): string[] => Array.from({ length: 20 }, newKey)

function usersOf(db: Client) {
  const byEmail = { fields: ['email'], unique: true } as const
  return db.keyspace('users', { key: utf8, value: jsonOf<{ email: string }>(), indexes: { byEmail } })
}

function throughClient(title: string, callOf: (db: Client) => Call | Promise<Call>): Kind {
  return { title, connect: async ({ http }) => callOf(await connect(http[0])) }
}

/** Opens as many connections as the callers need, in turn to each node. */
async function connections<Connection>(
  urls: readonly string[],
  callers: number,
  open: (url: string) => Connection | Promise<Connection>,
): Promise<(caller: number) => Connection> {
  const opened: Connection[] = []
  while (opened.length * callersPerGrpcConnection < callers) opened.push(await open(urls[opened.length % urls.length]))
  return (caller) => opened[caller % opened.length]
}

export const kinds: Readonly<Record<string, Kind>> = {
  puts: { ...throughClient('puts', (db) => () => db.put(newKey(), 'value')), callersMax: 190_000 },
  batches: throughClient(
    'batches of 20 keys',
    (db) => () =>
      newKeys()
        .reduce((batch, key) => batch.put(key, key), db.batch())
        .commit(),
  ),
  transact: throughClient('transactions on 2 keys', (db) => () => {
    const [from, to] = [newKey(), newKey()]
    return db.transact(async (txn) => {
      await txn.get(from)
      txn.put(from, 'value')
      txn.put(to, 'value')
    })
  }),
  mset: {
    title: 'MSET of 20 keys',
    // Each caller has a connection, which it closes when it gives up.
    callersMax: 15_000,
    async connect({ redis }, callers) {
      const open = (caller: number): Promise<RawClient> => RawClient.connect(redis[caller % redis.length])
      const clients: (RawClient | undefined)[] = []
      while (clients.length < callers) clients.push(await open(clients.length))
      return async (caller) => {
        const client = clients[caller] ?? (await open(caller))
        clients[caller] = client
        const timer = setTimeout(() => {
          clients[caller] = undefined
          client.close()
        }, timeoutMs)
        await client.ok('MSET', ...newKeys().flatMap((key) => [key, key])).finally(() => clearTimeout(timer))
      }
    },
  },
  unique: throughClient('puts with a unique index', async (db) => {
    const users = usersOf(db)
    await users.index('byEmail').ready()
    return () => users.put(newKey(), { email: newKey() })
  }),
  lookups: throughClient('look-ups in that index', async (db) => {
    const users = usersOf(db)
    await users.index('byEmail').ready()
    await Promise.all(Array.from({ length: userCount }, (_, id) => users.put(`u${id}`, { email: `e${id}` })))
    return async () => {
      const id = count++ % userCount
      assert.equal((await users.index('byEmail').get(`e${id}`))?.key, `u${id}`)
    }
  }),
  snapshots: throughClient('snapshots', (db) => () => db.snapshot()),
  actors: throughClient('actor calls', (db) => {
    const actors = actorsOf(db)
    return (caller) => actors.get<typeof Counter>('counter', `${caller % 1000}`).add(1)
  }),
  orders: {
    title: 'order placements',
    async connect({ orders }, callers) {
      const clientOf = await connections(orders, callers, (url) => connectOrders(url, { timeout: timeoutMs }))
      return (caller) =>
        clientOf(caller).place({
          instrument: `I${caller % 30}`,
          user: `u${count % 10_000}`,
          clientOrderId: newKey(),
          side: 'buy',
          price: `${100 + (caller % 50)}`,
          quantity: '1',
        })
    },
  },
  etcd: {
    title: 'etcd transactions',
    async connect({ etcd }, callers) {
      const clientOf = await connections(etcd, callers, (url) => {
        const client = new GrpcClient(url)
        client.metadata['grpc-timeout'] = `${timeoutMs}m`
        return client
      })
      return (caller) => {
        const key = Buffer.from(newKey())
        const request = {
          compare: [{ key, target: 'MOD' as const, mod_revision: 0 }],
          success: [{ request_put: { key, value: key } }],
        }
        return clientOf(caller).call(rpc.txn, request, AbortSignal.timeout(timeoutMs))
      }
    },
  },
}
