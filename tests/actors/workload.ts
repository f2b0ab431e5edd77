/** Transfers and tallies that run during faults, and the check that each of their effects happened exactly once. */

import assert from 'node:assert/strict'
import { OrbitError, type Random } from '@orbitkv/base'
import type { ActorsWithRuns } from 'orbitkv/actors'
import { Account, Ledger, Tally, Transfer } from './bank.ts'

export interface Surroundings {
  readonly random: Random
  sleep(ms: number): Promise<void>
  /** Runs against any node. It may fail with a coded error, whatever became of the request. */
  attempt<Result>(run: (actors: ActorsWithRuns) => Promise<Result>): Promise<Result>
}

const accounts = ['ann', 'bob', 'cyd', 'dee', 'frozen']
const tallies = ['a', 'b', 'c', 'd']
const opening = 1000
const attemptsMax = 2000

export class Workload {
  readonly #world: Surroundings
  /** The reply to each operation, by tally. */
  readonly #replies = new Map(tallies.map((id) => [id, new Map<string, number>()]))
  readonly #followed: unknown[] = []
  #position = 'start'
  #transfers = 0
  operations = 0

  constructor(world: Surroundings) {
    this.#world = world
  }

  async open(): Promise<void> {
    for (const id of accounts) {
      await this.#retry((actors) => actors.get(Account, id, { idempotencyKey: 'open' }).deposit(opening))
    }
    await this.#retry((actors) => actors.get(Account, 'frozen').freeze())
  }

  async runDuring(faults: Promise<unknown>, pauseMsMax: number): Promise<void> {
    let isOver = false
    const client = async (): Promise<void> => {
      for (; !isOver; await this.#world.sleep(this.#world.random.below(pauseMsMax))) await this.#operate()
    }
    await Promise.all([faults.finally(() => (isOver = true)), client(), client(), client(), client()])
  }

  async check(): Promise<void> {
    for (let polls = 0; !(await this.#retry((actors) => this.#isQuiet(actors))); polls++) {
      assert.ok(polls < 300, 'reminders, messages or transfers are stuck')
      await this.#world.sleep(300)
    }
    await this.#checkBalances()
    for (const [id, replies] of this.#replies) {
      const [tally] = (await this.#retry((actors) => actors.query(Tally, { ids: [id] }))).actors
      const [ledger] = (await this.#retry((actors) => actors.query(Ledger, { ids: [`of-${id}`] }))).actors
      const { operations = [], reminded = [] } = tally?.value ?? {}
      const numbers = operations.map((_, index) => index + 1)
      assert.equal(operations.length, replies.size, 'each call took effect once')
      assert.deepEqual(new Map(operations.map((one, index) => [one, index + 1])), replies, 'replies match the state')
      assert.deepEqual(ledger?.value.messages ?? [], numbers, 'each message arrived once, in order')
      assert.deepEqual(
        reminded.sort((a, b) => a - b),
        numbers,
        'each reminder fired once',
      )
      assert.equal(ledger?.value.audits ?? 0, numbers.length, 'each nested call took effect once')
      if (id !== tallies[0]) continue
      await this.#retry((actors) => this.#follow(actors, operations.length))
      assert.deepEqual(this.#followed, operations, 'each event was seen once, in order')
    }
  }

  async #operate(): Promise<void> {
    const { random } = this.#world
    const idempotencyKey = `op${this.operations++}`
    if (random.chance(2)) {
      const [from, to, amount] = [random.pick(accounts), random.pick(accounts), random.between(1, 600)]
      this.#transfers++
      return this.#retry((actors) => actors.get(Transfer, idempotencyKey, { idempotencyKey }).start(from, to, amount))
    }
    const [id, delayMs] = [random.pick(tallies), random.below(2000)]
    const number = await this.#retry((actors) =>
      actors.get(Tally, id, { idempotencyKey }).bump(idempotencyKey, delayMs),
    )
    this.#replies.get(id)?.set(idempotencyKey, number)
    if (id === tallies[0]) await this.#retry((actors) => this.#follow(actors, number))
  }

  /** Resumes the first tally's events until so many have been seen. */
  async #follow(actors: ActorsWithRuns, count: number): Promise<void> {
    if (this.#followed.length >= count) return
    let position = this.#position
    for await (const { id, data } of actors.subscribe(Tally, tallies[0], { from: position })) {
      // Another client may have taken this event meanwhile.
      if (position === this.#position) {
        this.#followed.push(data)
        this.#position = id
      }
      position = id
      if (this.#followed.length >= count) return
    }
  }

  async #isQuiet(actors: ActorsWithRuns): Promise<boolean> {
    for (const id of tallies) {
      const { reminders, outbox } = await actors.inspect(Tally, id)
      if (reminders.length + outbox > 0) return false
    }
    return (await actors.query(Transfer, { view: 'unfinished', limit: 10_000 })).actors.length === 0
  }

  async #checkBalances(): Promise<void> {
    const transfers = (await this.#retry((actors) => actors.query(Transfer, { limit: 10_000 }))).actors
    const expected = new Map(accounts.map((id) => [id, opening]))
    for (const { from, to, amount } of transfers.map(({ value }) => value).filter(({ status }) => status === 'done')) {
      expected.set(from, expected.get(from)! - amount).set(to, expected.get(to)! + amount)
    }
    const balances = (await this.#retry((actors) => actors.query(Account, { view: 'balance' }))).actors
    assert.equal(transfers.length, this.#transfers)
    assert.deepEqual(new Map(balances.map(({ id, value }) => [id, value])), expected, 'balances follow the transfers')
  }

  #retry<Result>(run: (actors: ActorsWithRuns) => Promise<Result>): Promise<Result> {
    return retried(this.#world, run)
  }
}

/** Repeats a request until it has an outcome. */
export async function retried<Result>(
  world: Surroundings,
  run: (actors: ActorsWithRuns) => Promise<Result>,
): Promise<Result> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await world.attempt(run)
    } catch (error) {
      const isFinal = !(error instanceof OrbitError) || (error.code.startsWith('actors.') && error.retry === 'no')
      if (isFinal || attempts === attemptsMax) throw error
      await world.sleep(100)
    }
  }
}
