/** A small application with keyspaces, indexes, expiry and a lease, and a model of what its own calls must return. */

import assert from 'node:assert/strict'
import { hour, KiB } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { asDatabase, type Backend, jsonOf, open, type Store, utf8 } from 'orbitkv'
import { eventually } from '../support/wait.ts'
import { newDirectory } from './backends.ts'

interface User {
  readonly email: string
  readonly tags: string[]
}

export interface State {
  readonly users: ReadonlyMap<string, User>
  /** They expire after an hour. */
  readonly sessions: ReadonlyMap<string, string>
}

export interface Application extends State {
  readonly path: string
  readonly lease: number
}

export const settings = {
  segmentBytes: 64 * KiB,
  zeroAheadBytes: 4 * KiB,
  reserveBytes: 0,
  durability: 'none',
  rocksdbBlockCacheBytes: 0,
} as const

export function keyspacesOf(store: Store) {
  return {
    users: asDatabase(store).keyspace('users', {
      key: utf8,
      value: jsonOf<User>(),
      indexes: {
        byEmail: { by: (user) => user.email, unique: true },
        byTag: { by: (user) => user.tags, multiEntry: true },
      },
    }),
    sessions: store.keyspace('sessions', { key: utf8, value: utf8 }),
  }
}

/** Writes `count` users and compacts them. The log then gets a change of address, a delete and a new user. */
export async function createApplication(backend: Backend, count: number): Promise<Application> {
  const path = newDirectory()
  const store = await open(path, { ...settings, backend })
  const { users, sessions } = keyspacesOf(store)
  const model = { users: new Map<string, User>(), sessions: new Map<string, string>() }
  const putUser = (id: number, domain: string): Promise<unknown> => {
    const user = { email: `user${id}@${domain}`, tags: [`tag${id % 2}`, `tag${id % 3}`] }
    model.users.set(`u${id}`, user)
    return users.put(`u${id}`, user)
  }
  const lease = await store.leases.grant(hour)
  await store.put('lock', 'held', { lease })
  for (let id = 0; id < count; id++) {
    await putUser(id, 'example.com')
    if (id % 2 === 1) continue
    model.sessions.set(`s${id}`, `token${id}`)
    await sessions.put(`s${id}`, `token${id}`, { ttl: hour })
  }
  await store.compact()
  await putUser(0, 'example.org')
  model.users.delete('u1')
  await users.delete('u1')
  await putUser(count, 'example.com')
  await store.close()
  return { path, lease, ...model }
}

export function stateOf(store: Store): State {
  const { users, sessions } = keyspacesOf(store)
  return {
    users: new Map(Array.from(users.range(), ({ key, value }) => [key, value])),
    sessions: new Map(Array.from(sessions.range(), ({ key, value }) => [key, value])),
  }
}

/** Checks every look-up, by key and by index, and that the unique index refuses each address that is taken. */
export async function assertServes(store: Store, expected: State): Promise<void> {
  const { users } = keyspacesOf(store)
  await users.index('byEmail').ready()
  await users.index('byTag').ready()
  assert.deepEqual(stateOf(store), { users: expected.users, sessions: expected.sessions })
  for (const [key, user] of expected.users) {
    assert.deepEqual(users.get(key), user)
    assert.equal(users.index('byEmail').get(user.email)?.key, key)
    await assert.rejects(users.put('other', user), { code: 'store.not_unique' })
  }
  assert.equal(await users.index('byEmail').count(), expected.users.size)
  for (const tag of ['tag0', 'tag1', 'tag2']) {
    const found = Array.from(users.index('byTag').range({ gte: tag, lte: tag }), ({ key }) => key)
    const tagged = [...expected.users].filter(([, { tags }]) => tags.includes(tag))
    assert.deepEqual(found, tagged.map(([key]) => key).sort())
  }
}

/** Opens the store two hours later. The sessions must be deleted, and not only hidden. */
export async function assertExpires(path: string): Promise<void> {
  const clock = Object.create(realClock, { now: { value: () => Date.now() + 2 * hour } })
  const store = await open(path, { ...settings, clock })
  const { id } = store.owner.keyspaces.find('sessions') ?? {}
  await eventually(async () => id === undefined || store.owner.count(id) === 0)
  await store.close()
}
