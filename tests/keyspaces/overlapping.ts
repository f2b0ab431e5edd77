/**
 * Generated programs whose writes overlap. One client's writes of a key take effect in the order of their calls, so a program
 * must see the same results, errors and changes as when it awaits each call on an embedded store.
 */

import { Random } from '@orbitkv/base'
import type * as orbitkv from 'orbitkv'
import { deleteRecord } from 'orbitkv/client'

interface User {
  readonly email: string
  readonly city: string
  readonly visits: number
}

const keys = ['a', 'b', 'é', '{a}2', 'z']
const cities = ['Oslo', 'Rome']
const rounds = 14

export interface Running {
  /** Whether it awaits each write before it makes the next. */
  readonly isInTurn: boolean
  /** Whether it also records the changes that a watch sees. Default: true. */
  readonly watches?: boolean
  /** Runs between rounds. */
  readonly pause?: () => Promise<void>
}

/** Returns what the program has seen. */
export async function runOverlapping(
  { structured, u32, utf8 }: Pick<typeof orbitkv, 'structured' | 'u32' | 'utf8'>,
  db: orbitkv.Database,
  seed: number,
  { isInTurn, watches = true, pause }: Running,
): Promise<unknown[]> {
  const random = new Random(seed)
  const indexes = {
    byEmail: { by: (user: User) => user.email, unique: true },
    byCity: { by: (user: User) => user.city },
  }
  const users = db.keyspace('users', { key: utf8, value: structured<User>(), indexes })
  const counts = db.keyspace('counts', { key: utf8, value: u32 })
  const notes = db.keyspace('notes', { key: utf8, value: structured<unknown>() })
  const spaces = [users, counts, notes] as unknown as (typeof notes)[]
  await users.index('byEmail').ready()
  const watched = watches ? spaces.map((space) => space.watch()) : []
  await Promise.all(watched.map((watch) => watch.ready))

  /** Of overlapping writes, it is open which gets a unique value, so only a lone write takes another key's. */
  function writeOf(isLone: boolean): () => Promise<unknown> {
    const [key, other, number] = [random.pick(keys), random.pick(keys), random.below(5)]
    const email = isLone ? `${other}${number % 2}` : `own ${key}${number % 2}`
    const user = { email, city: random.pick(cities), visits: number }
    const step = random.pick([undefined, 2, -3, 0.5, 2 ** 32, 2 ** 53 - 1, 7n])
    const note = random.pick([number, 'text', { long: 'x'.repeat(5000) }, null, 5n])
    const done = (): string => 'done'
    return random.pick<() => Promise<unknown>>([
      () => users.put(key, user).then(done),
      () => users.put(key, user, { ifAbsent: true }).then(done),
      () => users.delete(key),
      () => users.merge(key, (old) => ({ ...user, visits: (old?.visits ?? 0) + 1 })),
      () => users.merge(key, (old) => (old?.visits === number ? deleteRecord : { ...user, ...old, city: user.city })),
      () => users.batch().put(key, user).delete(other).commit().then(done),
      () => counts.increment(key, step as number),
      () => counts.increment(key),
      () => counts.merge(key, (count) => (count ?? 0) - number),
      () => counts.put(key, number, { keepExpiry: true } as object).then(done),
      () => counts.delete(key),
      () =>
        counts
          .batch()
          .put(key, number)
          .put(other, number + 1)
          .commit()
          .then(done),
      () => notes.increment(key, step as never),
      () => notes.put(key, note).then(done),
      () => notes.merge(key, (old) => (typeof old === 'string' ? Reflect.apply(JSON.parse, 0, [old]) : note)),
      () => notes.batch().delete(key).delete(other).commit().then(done),
    ])
  }

  const transfer = (payer: string, payee: string): Promise<unknown> =>
    db.transact(async (tx) => {
      const [own, named] = [counts.in(tx), users.in(tx)]
      const [amount, user] = [(await own.get(payer)) ?? 0, await named.get(payee)]
      own.delete(payer)
      if (user !== undefined) named.put(payee, { ...user, visits: amount })
      return [amount, user, (await named.index('byCity').get(cities[0]))?.key]
    })
  const outcomeOf = (call: Promise<unknown>): Promise<unknown> =>
    call.catch((error) => ({ error: error.code ?? error.name }))
  const plain = ({ key, value }: { key: string; value: unknown }): unknown[] => [key, value]
  const seen: unknown[] = []
  for (let round = 0; round < rounds; round++) {
    const count = random.pick([1, 1, 4, 30])
    const outcomes: Promise<unknown>[] = []
    for (const write of Array.from({ length: count }, () => writeOf(count === 1))) {
      outcomes.push(outcomeOf(write()))
      if (isInTurn) await outcomes.at(-1)
    }
    await pause?.()
    seen.push(await Promise.all(outcomes), await outcomeOf(transfer(random.pick(keys), random.pick(keys))))
    const reads = [
      ...spaces.map(async (space) => (await space.page({ limit: 4 })).entries.map(plain)),
      ...cities.map(async (prefix) => (await users.index('byCity').page({ prefix, limit: 2 })).entries.map(plain)),
      ...keys.map(async (key) => (await users.index('byEmail').get(`own ${key}0`))?.key),
    ]
    seen.push(await Promise.all(reads))
  }
  for (const [at, watch] of watched.entries()) {
    const endOf = (key: string): unknown => (at === 1 ? 99_999 : { email: `end ${key}`, city: 'end', visits: 99_999 })
    for (const key of keys) await spaces[at].put(key, endOf(key))
    // The changes of different shards have no order.
    const changes = new Map(keys.map((key) => [key, new Map<number, unknown>()]))
    let ends = 0
    for await (const { key, revision, value } of watch) {
      // Unlike a server, an embedded store also reports a write that its batch replaces, and a batch's delete of an absent key.
      changes.get(key)!.set(revision, value)
      if ((Object(value).visits ?? value) === 99_999 && ++ends === keys.length) break
    }
    for (const own of changes.values())
      seen.push([...own.values()].filter((value, at, all) => value !== undefined || all[at - 1] !== undefined))
  }
  return seen
}
