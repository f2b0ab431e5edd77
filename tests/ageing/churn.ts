/**
 * The load of the ageing test and the soak. A round creates one of everything that has an identity, under a name that is
 * never used again, and removes it or lets it expire. The live data is therefore the same after any number of rounds.
 */

import assert from 'node:assert/strict'
import type { Command as OrderCommand, Orders } from '@orbitkv/orders'

export type Command = readonly (string | number)[]

/** The protocols of a simulated or a real server. Every call rejects if the server refuses it. */
export interface Clients {
  redis(...pipeline: Command[]): Promise<unknown>
  /** Writes through a client's lane, or with a receipt if there is an idempotency key. */
  put(key: string, value: string, options: { ttl?: number; lease?: number; idempotencyKey?: string }): Promise<unknown>
  putAtomically(keys: readonly string[], value: string, ttl: number): Promise<unknown>
  grantLease(ttl: number): Promise<number>
  issueToken(ttl: number): Promise<unknown>
  etcd(operation: 'put' | 'deleteRange' | 'leaseGrant', request: object): Promise<unknown>
  startJob(id: string): Promise<unknown>
  readonly orders: Pick<Orders, 'execute' | 'retire'>
}

export interface Round {
  /** Counts from 1. */
  readonly number: number
  /** The size of the value that each round overwrites, which drives compaction. */
  readonly overwriteBytes: number
}

/** Each round rewrites one of these keys, so every file keeps a little live data for a long time. */
const lastingKeyCount = 512
export const lastingInstrument = 'ACME'
const ttl = 3000
const streamLength = 4
/** The order store trims and merges only after hundreds of events. */
const usersPerRound = 12
const roundsPerInstrument = 4

export async function churn(clients: Clients, round: Round): Promise<void> {
  const { number } = round
  await Promise.all([
    churnRedis(clients, round),
    churnKeys(clients, number),
    churnEtcd(clients, round),
    churnOrders(clients, number),
    churnInstrument(clients, number),
    clients.startJob(`job-${number}`),
  ])
}

/** Writes the data that stays. */
export async function populate({ redis }: Clients): Promise<void> {
  await redis(...Array.from({ length: lastingKeyCount }, (_, index) => ['SET', `lasting:${index}`, 0]))
}

/** Odd rounds send their commands singly, since some upkeep is triggered by the size or the number of batches. */
function batchesOf<Item>(round: number, items: readonly Item[]): (readonly Item[])[] {
  return round % 2 === 0 ? [items] : items.map((item) => [item])
}

/** Writes much garbage and one small record that lasts. */
export async function overwrite({ redis }: Clients, { number, overwriteBytes }: Round): Promise<void> {
  const key = `lasting:${number % lastingKeyCount}`
  await redis(['SET', key, 'x'.repeat(overwriteBytes)], ['SET', key, 0])
}

async function churnRedis({ redis }: Clients, { number: n, overwriteBytes }: Round): Promise<void> {
  const commands: Command[] = [
    ['SET', `overwritten:${n % 4}`, 'x'.repeat(overwriteBytes)],
    ['SET', `lasting:${n % lastingKeyCount}`, n % 10],
    ['SET', `expiring:${n}`, n, 'PX', ttl],
    ['SET', `session:${n}`, n, 'EX', 365 * 86_400],
    ['DEL', `session:${n}`],
    ['HSET', `hash:${n}`, 'a', 1, 'b', 2],
    ['PEXPIRE', `hash:${n}`, ttl],
    ['ZADD', `scores:${n}`, 1, 'a', 2, 'b'],
    ['EXPIRE', `scores:${n}`, 365 * 86_400],
    ['DEL', `scores:${n}`],
    ['SADD', `set:${n}`, 'a', 'b'],
    ['SET', `set:${n}`, 'replaced', 'PX', ttl],
    ['RPUSH', 'queue', n],
    ['LTRIM', 'queue', -streamLength, -1],
    ['XADD', 'stream', 'MAXLEN', streamLength, '*', 'round', n],
    ['XGROUP', 'CREATE', 'stream', `group-${n}`, 0],
    ['XREADGROUP', 'GROUP', `group-${n}`, `consumer-${n}`, 'STREAMS', 'stream', '>'],
    ['XGROUP', 'DESTROY', 'stream', `group-${n}`],
  ]
  for (const batch of batchesOf(n, commands)) await redis(...batch)
}

async function churnKeys(clients: Clients, n: number): Promise<void> {
  await clients.put(`leased:${n}`, 'value', { lease: await clients.grantLease(ttl) })
  await clients.put(`paid:${n}`, 'value', { ttl, idempotencyKey: `payment-${n}` })
  await clients.putAtomically([`{a}${n}`, `{b}${n}`], 'value', ttl)
  await clients.issueToken(ttl)
}

async function churnEtcd({ etcd }: Clients, { number: n, overwriteBytes }: Round): Promise<void> {
  const value = Buffer.from('value')
  const key = Buffer.from(`/pods/${n}`)
  await etcd('leaseGrant', { ID: BigInt(n), TTL: ttl / 1000 })
  await etcd('put', { key: Buffer.from(`/events/${n}`), value, lease: BigInt(n) })
  await etcd('put', { key: Buffer.from('/leader'), value: Buffer.alloc(overwriteBytes / 4) })
  await etcd('put', { key, value })
  await etcd('deleteRange', { key })
}

async function churnOrders({ orders }: Clients, n: number): Promise<void> {
  const users = Array.from({ length: usersPerRound }, (_, index) => `user-${n}-${index}`)
  const [first, ...others] = users.map((user) => finishedOrders(lastingInstrument, user, n))
  for (const batch of [...batchesOf(n, first), others.flat()]) await execute(orders, batch)
}

async function churnInstrument({ orders }: Clients, n: number): Promise<void> {
  if (n % roundsPerInstrument !== 0) return
  await execute(orders, finishedOrders(`SERIES-${n}`, 'ann', n))
  await orders.retire(`SERIES-${n}`)
}

function finishedOrders(instrument: string, user: string, price: number): OrderCommand[] {
  const cancelled = { instrument, user, clientOrderId: 'cancelled' }
  const filled = { instrument, user, clientOrderId: 'filled' }
  const terms = { price: String(price), quantity: '1' }
  return [
    { type: 'place', side: 'buy', ...cancelled, ...terms },
    { type: 'place', side: 'sell', ...filled, ...terms },
    { type: 'cancel', ...cancelled },
    { type: 'fill', ...filled, ...terms, version: 1 },
  ]
}

async function execute(orders: Clients['orders'], commands: readonly OrderCommand[]): Promise<void> {
  for (const { error } of await orders.execute(commands)) assert.ifError(error)
}
