/** Runs for the simulation: orders that pay, wait for an approval and ship, and the check of what the outside saw. */

import assert from 'node:assert/strict'
import { type ActorType, defineActor } from 'orbitkv/actors'
import { Ledger } from './bank.ts'
import { retried, type Surroundings } from './workload.ts'

export class Sagas {
  readonly #world: Surroundings
  /** The idempotency key of each request that a step has made to the outside, by order and step. */
  readonly #requests = new Map<string, string[]>()
  readonly #results = new Map<string, unknown>()
  readonly #cancelled = new Set<string>()

  constructor(world: Surroundings) {
    this.#world = world
  }

  /** Each version has the same steps, and migrates the state of the one before. */
  typeAt(version: number): ActorType {
    const ask = async (what: string, key: string): Promise<string> => {
      this.#requests.set(what, [...(this.#requests.get(what) ?? []), key])
      await this.#world.sleep(this.#world.random.below(400))
      return key
    }
    const migrations = Array.from({ length: version - 1 }, (_, index) => [index + 2, (old: object) => ({ ...old })])
    return defineActor({
      name: 'saga',
      state: () => ({ log: [] as string[] }),
      version,
      migrations: Object.fromEntries(migrations),
      reentrant: true,
      attempts: 100,
      methods: {
        async order(ctx): Promise<string> {
          const { log } = ctx.state
          log.push('begun')
          await ctx.call(Ledger, `saga-${ctx.id}`).audit()
          const charge = await ctx.step('pay', async ({ key }) => {
            await ctx.call(Ledger, `saga-${ctx.id}`).audit()
            await ctx.wait(ask(`${ctx.id} pay`, key))
            log.push('paid')
            return key
          })
          ctx.send(Ledger, `saga-${ctx.id}`).record(1)
          try {
            await ctx.waitFor('approval')
          } catch {
            return `${log.push('cancelled')} ${charge}`
          }
          await ctx.sleep(300)
          await ctx
            .step('ship', ({ key }) => ctx.wait(ask(`${ctx.id} ship`, key)), { once: true })
            .catch(() => 'in doubt')
          return `${log.push('shipped')} ${charge}`
        },
      },
    })
  }

  async runDuring(faults: Promise<unknown>): Promise<void> {
    let isOver = false
    let count = 0
    const client = async (): Promise<void> => {
      while (!isOver) await this.#order(String(count++))
    }
    await Promise.all([faults.finally(() => (isOver = true)), client(), client(), client()])
  }

  async check(): Promise<void> {
    assert.ok(this.#results.size >= 3)
    for (const [id, result] of this.#results) {
      const charges = new Set(this.#requests.get(`${id} pay`))
      assert.deepEqual([result, charges.size], [`3 ${[...charges]}`, 1], 'every attempt of a step has one key')
      assert.ok((this.#requests.get(`${id} ship`)?.length ?? 0) <= 1, 'a step that is marked once starts at most once')
      const inspect = (type: string, actor: string) => retried(this.#world, (actors) => actors.inspect(type, actor))
      while ((await inspect('saga', id)).outbox > 0) await this.#world.sleep(300)
      const { state, details, deadLetters } = await inspect('saga', id)
      const log = ['begun', 'paid', this.#cancelled.has(id) ? 'cancelled' : 'shipped']
      assert.deepEqual([state, details?.runs, deadLetters], [{ log }, [], []], 'each change of a run committed once')
      assert.deepEqual((await inspect('ledger', `saga-${id}`)).state, { messages: [1], audits: 2 })
    }
  }

  async #order(id: string): Promise<void> {
    const world = this.#world
    const call = retried(world, (actors) => actors.call('saga', id, 'order', [], { idempotencyKey: 'order' }))
    const decide = async (): Promise<void> => {
      for (let polls = 0; polls < 1000; polls++) {
        await world.sleep(300)
        const run = (await retried(world, (actors) => actors.inspect('saga', id))).details?.runs?.at(0)
        if (run?.step?.name !== 'approval') continue
        const name = { type: 'saga', actor: id, id: run.id }
        if (world.random.chance(4)) this.#cancelled.add(id)
        await retried(world, ({ runs }) =>
          this.#cancelled.has(id) ? runs.cancel(name) : runs.signal(name, 'approval'),
        )
        return
      }
      assert.fail(`order ${id} does not reach its approval`)
    }
    this.#results.set(id, (await Promise.all([call, decide()]))[0])
  }
}
