/**
 * Attempts each anomaly of Hermitage with each kind of read in each place. Exactly those that the table in
 * docs/transactions.md lists must occur. Every reader answers one question: how many of two records have a given value?
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { type Database, type DatabaseTransaction, utf8 } from 'orbitkv'
import { root } from '../support/files.ts'
import { interceptRequests, openPlace, type Place, placeNames } from './places.ts'

/** They are on different shards if there are several, and more than a page of other records lies between them. */
const [x, y] = ['b', 'z']
const by = (value: string): string | undefined => value || undefined
const recordsOf = (db: Database) => db.keyspace('records', { key: utf8, value: utf8, indexes: { byValue: { by } } })

type Step = () => Promise<unknown>
type ShardRequest = { readonly kind: string; readonly scan?: { readonly fixed?: unknown } }

interface Caller {
  readonly value: string
  /** Runs in the middle of the read, or after it if the read cannot be interrupted. */
  readonly between?: Step
  /** Resolves to the key, if any, to which the caller then writes its value. */
  readonly decide?: (count: number) => Promise<string | undefined>
}

/** Resolves to the counts that the caller has seen. */
type Read = (caller: Caller) => Promise<number[]>

function once(step: Step = async () => {}): Step {
  let done: Promise<unknown> | undefined
  return () => {
    done ??= step()
    return done
  }
}

/** Lets the first request end, and then runs `between` before it sends the others. */
function interrupting(between: Step): (send: Step) => Promise<unknown> {
  let first: Promise<unknown> | undefined
  return (send) => {
    if (first !== undefined) return first.then(between).then(send)
    first = send()
    return first
  }
}

function readsOf(t: TestContext, { db, router }: Place): Record<string, Read> {
  const records = recordsOf(db)
  const countOf = (value: string, found: unknown[]): number => found.filter((one) => one === value).length
  const plain =
    (read: (value: string, between: Step | undefined) => Promise<number>): Read =>
    async ({ value, between, decide }) => {
      const count = await read(value, between)
      await between?.()
      const key = await decide?.(count)
      if (key !== undefined) await records.put(key, value)
      return [count]
    }
  async function getThenScan(view: Pick<typeof records, 'get' | 'range'>, value: string, between?: Step) {
    const found = [await view.get(x)]
    await between?.()
    for await (const entry of view.range({ gte: y })) found.push(entry.value)
    return countOf(value, found)
  }
  /** Runs `between` after the first shard's read, and before the others'. */
  function betweenShards(
    isRead: (request: ShardRequest) => unknown,
    count: () => Promise<number>,
    between: Step | undefined,
  ): Promise<number> {
    if (router === undefined || between === undefined) return count()
    const call = router.call.bind(router)
    const interrupt = interrupting(between)
    const { mock } = t.mock.method(router, 'call', (...args: Parameters<typeof call>) =>
      isRead(args[2] as ShardRequest) ? interrupt(() => call(...args)) : call(...args),
    )
    return count().finally(() => mock.restore())
  }
  const attempts: Read = async ({ value, between, decide }) => {
    const counts: number[] = []
    await db.transact(async (tx) => {
      const count = await getThenScan(records.in(tx), value, between)
      counts.push(count)
      const key = await decide?.(count)
      if (key !== undefined) records.in(tx).put(key, value)
    })
    return counts
  }
  return {
    'Separate calls of `get`': plain(async (value, between) => {
      const first = await records.get(x)
      await between?.()
      return countOf(value, [first, await records.get(y)])
    }),
    'A small `getMany`': plain(async (value, between) => {
      const count = async (): Promise<number> => countOf(value, await records.getMany([x, y]))
      // The writes of `between` read their records too, after these two shards have been asked.
      let asked = 0
      if (router?.slots.shards.length !== 1)
        return betweenShards(({ kind }) => kind === 'batch' && asked++ < 2, count, between)
      const restore = between && interceptRequests(t, db, interrupting(between))
      return count().finally(restore)
    }),
    'A range': plain(async (value, between) => {
      async function count(): Promise<number> {
        const found: string[] = []
        for await (const entry of records.range()) if (found.push(entry.value) === 1) await between?.()
        return countOf(value, found)
      }
      // Of a long range, only the scan that fixes its revisions counts.
      return router?.slots.shards.length === 1 ? count() : betweenShards(({ scan }) => scan?.fixed, count, between)
    }),
    '`count`': plain(async (value, between) => {
      const count = (): Promise<number> => records.index('byValue').count({ prefix: value })
      return (
        await Promise.all([betweenShards(({ kind }) => kind === 'scan', count, between), router ?? between?.()])
      )[0]
    }),
    'Reads at a snapshot': plain(async (value, between) => {
      const snapshot = await db.snapshot()
      return getThenScan(records.at(snapshot), value, between).finally(() => snapshot.close())
    }),
    'An attempt of a transaction': attempts,
    'The result of a transaction': async (caller) => (await attempts(caller)).slice(-1),
  }
}

/** Each scenario starts with the value `old` in both records, and resolves to whether its anomaly has occurred. */
function scenariosOf({ db, other }: Place, read: Read): Record<string, () => Promise<boolean>> {
  const records = recordsOf(other)
  const putBoth = (tx: DatabaseTransaction, value: string): void => {
    for (const key of [x, y]) records.in(tx).put(key, value)
  }
  const write = (value: string): Promise<void> => other.transact((tx) => putBoth(tx, value))
  const removeBoth = (): Promise<number> => records.batch().delete(x).delete(y).commit()
  const sees = async (value: string): Promise<boolean> => (await read({ value })).some((count) => count > 0)
  const seesHalf = async (): Promise<boolean> =>
    (await read({ value: 'new', between: once(() => write('new')) })).includes(1)
  /** Two callers read, and then each writes its key unless it has seen the other's write. */
  async function bothWrite(...keys: string[]): Promise<boolean> {
    const meet = meeting()
    const callers = keys.map((key) =>
      read({ value: 'new', decide: (count) => meet().then(() => (count === 0 ? key : undefined)) }),
    )
    return (await Promise.all(callers)).every((counts) => counts.at(-1) === 0)
  }
  async function seesDraft(end: (tx: DatabaseTransaction) => void): Promise<boolean> {
    let isSeen = false
    const ended = other.transact(async (tx) => {
      putBoth(tx, 'draft')
      isSeen ||= await sees('draft')
      end(tx)
    })
    await ended.catch((error) => assert.equal(error.message, 'aborted'))
    return isSeen || sees('draft')
  }
  return {
    async G0() {
      await Promise.all([write('one'), recordsOf(db).batch().put(y, 'two').put(x, 'two').commit()])
      return (await read({ value: 'one' })).includes(1)
    },
    G1a: () => seesDraft(() => assert.fail('aborted')),
    G1b: () => seesDraft((tx) => putBoth(tx, 'final')),
    async G1c() {
      const meet = meeting()
      const seesOther = (own: string, theirs: string): Promise<boolean> =>
        other.transact(async (tx) => {
          records.in(tx).put(own, own)
          await meet()
          return sees(theirs)
        })
      return !(await Promise.all([seesOther(x, y), seesOther(y, x)])).includes(false)
    },
    async OTV() {
      await write('one')
      return (await read({ value: 'old', between: once(() => write('two')) })).some((count) => count > 0)
    },
    PMP: () => removeBoth().then(seesHalf),
    'G-single': seesHalf,
    P4: () => bothWrite(x, x),
    'G2-item': () => bothWrite(x, y),
    G2: () => removeBoth().then(() => bothWrite(x, y)),
  }
}

/** Returns a function whose calls resolve once it has been called twice. */
function meeting(): () => Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>()
  let arrived = 0
  return () => {
    if (++arrived === 2) resolve()
    return promise
  }
}

const [header, , ...rows] = readFileSync(join(root, 'docs/transactions.md'), 'utf8')
  .split('\n\n')
  .find((block) => block.startsWith('| Read |'))!
  .split('\n')
  .map((line) => line.slice(2, -2).split(' | '))

for (const name of placeNames) {
  test(`${name}: each kind of read has exactly the anomalies that the manual lists`, async (t) => {
    const place = await openPlace(t, name)
    const records = recordsOf(place.db)
    const batch = records.batch()
    for (let n = 0; n <= 1000; n++) batch.put(`m${n}`, '')
    await batch.commit()
    await records.index('byValue').ready()
    const found: Record<string, string> = {}
    for (const [kind, read] of Object.entries(readsOf(t, place))) {
      const anomalies: string[] = []
      for (const [anomaly, occurs] of Object.entries(scenariosOf(place, read))) {
        await records.batch().put(x, 'old').put(y, 'old').commit()
        if (await occurs()) anomalies.push(anomaly)
      }
      found[kind] = anomalies.join(', ') || 'none'
    }
    assert.deepEqual(found, Object.fromEntries(rows.map((row) => [row[0], row[header.indexOf(name)].split(': ')[1]])))
  })
}
