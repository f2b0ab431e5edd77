/** Seeded random programs for the typed layer. They use only `Database`, and compare every result with a plain Map. */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import {
  type Database,
  type DatabaseKeyspace,
  type IndexKeyRange,
  type KeyspaceDefinition,
  structured,
  type TypedPage,
  utf8,
} from 'orbitkv'

export interface User {
  readonly email: string | undefined
  readonly joined: Date
  readonly tags: Set<string>
}

type IndexName = 'email' | 'joined' | 'tags'
type Users = DatabaseKeyspace<string, User, IndexName>
type Reads = ReturnType<Users['at']>
type Model = Map<string, User>
type Write = readonly [key: string, user: User | undefined]

export const codecs = { key: utf8, value: structured<User>() }
export const definition: KeyspaceDefinition<string, User, IndexName> = {
  ...codecs,
  indexes: {
    email: { by: (user) => user.email, unique: true },
    joined: { by: (user) => user.joined },
    tags: { by: (user) => user.tags, multiEntry: true },
  },
}

const keys = Array.from({ length: 14 }, (_, i) => `u${i}`)
/** Some look like hash tags, which must not decide where an entry is sought. */
const domains = {
  email: Array.from({ length: 14 }, (_, i) => `{e${i}}`),
  joined: [-1, 0, 1e12, 2e12].map((ms) => new Date(ms)),
  tags: ['', 'a', 'a\0', 'ab', '{b}'],
}
const indexNames = Object.keys(domains) as IndexName[]

export interface Environment {
  sleep(ms: number): Promise<void>
  /** Called before each step, to inject faults. */
  beforeStep?(step: number): Promise<void>
}

export class Program {
  readonly #random: Random
  readonly #name: string
  readonly #environment: Environment
  #model: Model = new Map()

  constructor(seed: number, environment: Environment) {
    this.#random = new Random(seed)
    this.#name = `users ${seed}`
    this.#environment = environment
  }

  /** Writes records before the indexes exist, so that the first `run` has to build them. */
  async fill(db: Database): Promise<void> {
    for (const [i, key] of keys.slice(0, 8).entries()) {
      this.#model.set(key, { ...this.#user(), email: domains.email[i] })
      await db.keyspace(this.#name, codecs).put(key, this.#model.get(key)!)
    }
  }

  /** Continues with the data of earlier runs, which may have reached it through another store or client. */
  async run(db: Database, steps: number): Promise<void> {
    const users = db.keyspace(this.#name, definition)
    for (const name of indexNames) await users.index(name).ready()
    const kinds = [
      this.#put,
      this.#put,
      this.#batch,
      this.#transact,
      this.#merge,
      this.#race,
      this.#list,
      this.#snapshot,
      this.#expire,
    ]
    for (let step = 0; step < steps; step++) {
      await this.#environment.beforeStep?.(step)
      await (this.#random.chance(30) ? this.#clear : this.#random.pick(kinds)).call(this, users, db)
      await this.#query(users, this.#model)
    }
    assert.deepEqual(await pairs(users.range()), sorted(this.#model))
    for (const name of indexNames)
      assert.deepEqual(await pairs(users.index(name).range()), select(this.#model, name, {}))
  }

  async #put(users: Users, _db: Database): Promise<void> {
    const [key, user] = this.#write()
    const exists = this.#model.has(key)
    const ifAbsent = this.#random.chance(4)
    if (user === undefined) assert.equal(await users.delete(key), this.#model.delete(key))
    else if (ifAbsent && exists) await assert.rejects(users.put(key, user, { ifAbsent }), { code: 'store.conflict' })
    else await this.#expect([[key, user]], users.put(key, user, { ifAbsent }))
  }

  async #batch(users: Users): Promise<void> {
    const [one, other] = [this.#random.pick(keys), this.#random.pick(keys)]
    const swap: Write[] = [
      [one, this.#model.get(other)],
      [other, this.#model.get(one)],
    ]
    const writes = this.#random.chance(3) ? swap : [this.#write(), this.#write(), this.#write()]
    const batch = users.batch()
    for (const [key, user] of writes) void (user ? batch.put(key, user) : batch.delete(key))
    await this.#expect(writes, batch.commit())
  }

  async #transact(users: Users, db: Database): Promise<void> {
    const writes = [this.#write(), this.#write()]
    const committed = db.transact(async (tx) => {
      for (const [key, user] of writes) void (user ? users.in(tx).put(key, user) : users.in(tx).delete(key))
      await this.#query(users.in(tx), applied(this.#model, writes))
    })
    await this.#expect(writes, committed)
  }

  async #merge(users: Users): Promise<void> {
    const key = this.#random.pick(keys)
    const { tags } = this.#user()
    const change = (user: User | undefined): User | undefined => user && { ...user, tags }
    await this.#expect([[key, change(this.#model.get(key))]], users.merge(key, change))
  }

  /** Three records want one free address at once, with or without looking first. Exactly one gets it. */
  async #race(users: Users, db: Database): Promise<void> {
    const email = domains.email.find((one) => select(this.#model, 'email', { prefix: one }).length === 0)
    if (email === undefined) return
    const user = { ...this.#user(), email }
    const rivals = keys.slice(this.#random.below(keys.length - 2)).slice(0, 3)
    const lookFirst = (key: string): Promise<boolean> =>
      db.transact(async (tx) => {
        const isFree = (await users.in(tx).index('email').get(email)) === undefined
        if (isFree) users.in(tx).put(key, user)
        return isFree
      })
    const justPut = (key: string): Promise<unknown> =>
      users.put(key, user).catch((error) => assert.equal(error.code, 'store.not_unique'))
    const results = await Promise.all(rivals.map(this.#random.pick([lookFirst, justPut])))
    const winners = rivals.filter((_, i) => results[i])
    assert.equal(winners.length, 1)
    this.#model.set(winners[0], user)
  }

  async #expire(users: Users): Promise<void> {
    const key = this.#random.pick(keys)
    const user = this.#user()
    if (await this.#expect([[key, user]], users.put(key, user, { ttl: 1 }))) this.#model.delete(key)
    await this.#environment.sleep(3)
    // A snapshot judges expiry by the time of its shard's last write.
    await users.put(`{${key}}`, { ...user, email: undefined })
    await users.delete(`{${key}}`)
  }

  async #clear(users: Users): Promise<void> {
    const doomed = keys.filter((key) => key.startsWith('u1') && this.#model.delete(key))
    assert.equal(await users.clear({ prefix: 'u1' }), doomed.length)
  }

  async #snapshot(users: Users, db: Database): Promise<void> {
    const before = new Map(this.#model)
    const snapshot = await db.snapshot()
    await this.#batch(users)
    await this.#query(users.at(snapshot), before)
    snapshot.close()
  }

  async #list(users: Users): Promise<void> {
    const name = this.#random.pick(indexNames)
    const range = this.#range(name)
    const limit = this.#random.between(2, 6)
    const expected = select(this.#model, name, range)
    assert.equal(await users.index(name).count(range), expected.length)
    assert.deepEqual(await allPages((cursor) => users.index(name).page({ ...range, limit, cursor })), expected)
    const lte = this.#random.pick(keys)
    const below = sorted(this.#model).filter(([key]) => key <= lte)
    const { reverse = false } = range
    assert.equal(await users.count({ lte }), below.length)
    assert.deepEqual(
      await allPages((cursor) => users.page({ lte, reverse, limit, cursor })),
      reverse ? below.reverse() : below,
    )
  }

  async #query(reads: Reads, model: Model): Promise<void> {
    const name = this.#random.pick(indexNames)
    const range = { ...this.#range(name), limit: this.#random.pick([0, 1, 3, 100]) }
    const by = this.#random.pick<string | Date>(domains[name])
    const key = this.#random.pick(keys)
    assert.deepEqual(await pairs(reads.index(name).range(range)), select(model, name, range))
    assert.equal((await reads.index(name).get(by))?.key, select(model, name, { prefix: by })[0]?.[0])
    assert.deepEqual(await reads.get(key), model.get(key))
  }

  /** Resolves to whether the writes were allowed. */
  async #expect(writes: readonly Write[], written: Promise<unknown>): Promise<boolean> {
    const next = applied(this.#model, writes)
    const emails = [...next.values()].flatMap(({ email }) => email ?? [])
    const isAllowed = new Set(emails).size === emails.length
    await (isAllowed ? written : assert.rejects(written, { code: 'store.not_unique' }))
    if (isAllowed) this.#model = next
    return isAllowed
  }

  #range(name: IndexName): IndexKeyRange {
    const bounds = this.#random.pick([[], ['prefix'], ['gt'], ['lt'], ['gte', 'lte'], ['gt', 'lt']])
    const pick = (): string | Date => this.#random.pick<string | Date>(domains[name])
    return { ...Object.fromEntries(bounds.map((bound) => [bound, pick()])), reverse: this.#random.chance(2) }
  }

  #write(): Write {
    return [this.#random.pick(keys), this.#random.chance(4) ? undefined : this.#user()]
  }

  #user(): User {
    const random = this.#random
    const tags = new Set(domains.tags.filter(() => random.chance(3)))
    return {
      email: random.chance(3) ? undefined : random.pick(domains.email),
      joined: random.pick(domains.joined),
      tags,
    }
  }
}

function applied(model: Model, writes: readonly Write[]): Model {
  return new Map([...new Map([...model, ...writes])].filter((pair): pair is [string, User] => pair[1] !== undefined))
}

function compare(a: unknown, b: unknown): number {
  return Number((a as string) > (b as string)) - Number((a as string) < (b as string))
}

function sorted(model: Model): [string, User][] {
  return [...model].sort(([a], [b]) => compare(a, b))
}

function select(
  model: Model,
  name: IndexName,
  { prefix, gt, gte = prefix, lt, lte = prefix, reverse, limit }: IndexKeyRange,
): [string, User][] {
  const rows = sorted(model)
    .flatMap((pair) => (name === 'tags' ? [...pair[1].tags] : [pair[1][name]]).map((by) => ({ by, pair })))
    .filter(({ by }) => by !== undefined && compare(by, gte) >= 0 && compare(by, lte) <= 0)
    .filter(({ by }) => (gt === undefined || compare(by, gt) > 0) && (lt === undefined || compare(by, lt) < 0))
    .sort((a, b) => compare(a.by, b.by))
  return (reverse ? rows.reverse() : rows).slice(0, limit).map(({ pair }) => pair)
}

async function pairs(entries: ReturnType<Reads['range']>): Promise<[string, User][]> {
  const all: [string, User][] = []
  for await (const { key, value } of entries) all.push([key, value])
  return all
}

async function allPages(
  fetch: (cursor?: string) => Promise<TypedPage<string, User>>,
  from?: string,
): Promise<[string, User][]> {
  const { entries, cursor } = await fetch(from)
  return [...(await pairs(entries)), ...(cursor === undefined ? [] : await allPages(fetch, cursor))]
}
