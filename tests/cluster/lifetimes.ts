/**
 * A part of the wide workload: transactions rewrite a record with `keepExpiry` at about the time when it expires or its lease
 * ends. On one shard such a record never outlives its first lifetime, so it must not on several.
 */

import assert from 'node:assert/strict'
import type { KvSession, Mutation } from '@orbitkv/kv'
import type { SimulatedCluster } from '@orbitkv/simulation'

type Call = <Result>(run: (session: KvSession) => Promise<Result>) => Promise<Result>

const lifeMs = 80
const foreverMs = 3_600_000
const page = { reverse: false, limit: 10_000, keysOnly: false }

export class Lifetimes {
  readonly #cluster: SimulatedCluster
  readonly #call: Call
  readonly #ignore: (error: unknown) => unknown
  /** The latest expiry that each record may have, or 0 if it must end with its lease. */
  readonly #limits = new Map<string, number>()
  #count = 0

  /** `ignore` rethrows the errors that a client must not get. */
  constructor(cluster: SimulatedCluster, call: Call, ignore: (error: unknown) => unknown) {
    this.#cluster = cluster
    this.#call = call
    this.#ignore = ignore
  }

  async rewrite(): Promise<void> {
    const { clock, random } = this.#cluster
    const id = ++this.#count
    const name = `mortal:${id}`
    const key = Buffer.from(name)
    const ending = random.pick(['expiry', 'expiry', 'lapse', 'revocation', 'new lease'] as const)
    const grant = (ttl: number) => this.#call((session) => session.lease({ kind: 'lease', action: 'grant', id, ttl }))
    if (ending !== 'expiry') await grant(ending === 'lapse' ? lifeMs : foreverMs)
    const lifetime = ending === 'expiry' ? { ttl: lifeMs } : { lease: id }
    const first: Mutation = { op: 'put', key, value: key, ...lifetime }
    await this.#call((session) => session.write({ kind: 'write', conditions: [], mutations: [first] }))
    const stored = await this.#call((session) => session.get(key))
    if (stored === undefined) return
    const end = async (): Promise<void> => {
      await clock.sleep(lifeMs)
      if (ending === 'revocation' || ending === 'new lease')
        await this.#call((session) => session.lease({ kind: 'lease', action: 'revoke', id }))
      this.#limits.set(name, stored.expiresAt)
      if (ending === 'new lease') await grant(foreverMs)
    }
    const keepRewriting = async (): Promise<void> => {
      for (let count = 0; count < 8; count++) {
        await clock.sleep(random.below(lifeMs / 4))
        const mutations: Mutation[] = [
          { op: 'put', key, value: key, keepExpiry: true },
          { op: 'put', key: Buffer.from(`visit:${id}:${count}`), value: key },
        ]
        // The shard of the first key coordinates.
        if (random.chance(2)) mutations.reverse()
        const conditions = [{ key, revisionNotIn: [0] }]
        const result = await this.#call((session) => session.write({ kind: 'write', conditions, mutations }))
        if (result.failedCondition >= 0) return
      }
    }
    await Promise.all([end(), keepRewriting()].map((step) => step.catch(this.#ignore)))
  }

  async check(): Promise<void> {
    // A new leader gives each lease its whole time again.
    await this.#cluster.clock.sleep(2 * lifeMs)
    const range = { gte: Buffer.from('mortal:'), lt: Buffer.from('mortal;') }
    for (const { key, expiresAt } of (await this.#call((session) => session.scan({ ...page, range }))).entries) {
      const name = Buffer.from(key).toString()
      const limit = this.#limits.get(name) ?? Number.POSITIVE_INFINITY
      assert.ok((expiresAt || Number.POSITIVE_INFINITY) <= limit, `${name} has outlived its expiry or its lease`)
    }
  }
}
