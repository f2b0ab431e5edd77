/**
 * An actor for each tag, which keeps a list and emits an event for each entry. A subscriber notes the events' ids. Each
 * entry also goes to the next tag's ledger as a message, and starts a run. Neither may take effect twice.
 */

import { ActorGateway, actorService, Registry } from '@orbitkv/actors'
import { defineActor } from '@orbitkv/actors/api'
import { Violation } from '../model.ts'
import { type Connection, type CreateWorkload, tags, wholly } from './workload.ts'

const Ledger = defineActor({
  name: 'ledger',
  state: () => ({ entries: [] as string[] }),
  methods: {
    add: (ctx, entry: string) => void ctx.state.entries.push(entry),
    list: (ctx) => [...ctx.state.entries],
  },
})

const Journal = defineActor({
  name: 'journal',
  state: () => ({ entries: [] as string[], filed: [] as string[] }),
  methods: {
    append(ctx, entry: string): void {
      ctx.state.entries.push(entry)
      ctx.emit(entry)
      ctx.send(Ledger, tags[(tags.join('').indexOf(ctx.id) + 1) % tags.length]).add(entry)
      ctx.start(entry, { method: 'file', args: [entry] })
    },
    async file(ctx, entry: string): Promise<void> {
      await ctx.sleep(2000)
      ctx.state.filed.push(entry)
    },
    filed: (ctx) => [...ctx.state.filed],
    announce: (ctx, name: string) => ctx.emit(name),
    list: (ctx) => [...ctx.state.entries],
  },
})

const registry = Registry.fromExports({ Journal, Ledger })
const subscriptionMsMax = 3000

type Steps = ReturnType<ActorGateway['events']>

export const actors: CreateWorkload = () => {
  let reads = 0
  return {
    name: 'actor',
    place: { tags: 1 },
    services: [actorService({ registry })],
    write: (connection, id, [tag]) =>
      subscribed(connection, tag, undefined, async (gateway, steps) => {
        // The default key is random, and its length would make a seed unrepeatable.
        await gateway.get(Journal, tag, { idempotencyKey: id }).append(id)
        const from = await idOfEvent(steps, id).catch(() => undefined)
        if (from === undefined) return { positions: [] }
        return {
          positions: [`event ${from} of actor ${tag}`],
          resume: (later: Connection) =>
            subscribed(later, tag, from, async (again, rest) => {
              // A subscriber learns of a gap with the next event.
              await again.get(Journal, tag, { idempotencyKey: `after ${id}` }).announce(`after ${id}`)
              if ((await idOfEvent(rest, `after ${id}`)) === undefined) throw new Error('the subscription has ended')
            }),
        }
      }),
    async read({ router, clock }) {
      const gateway = new ActorGateway(router, registry, undefined, clock)
      const once = () => ({ idempotencyKey: `read ${++reads}` })
      const effects = tags.flatMap((tag) => [
        gateway.get(Ledger, tag, once()).list(),
        gateway.get(Journal, tag, once()).filed(),
      ])
      for (const entries of await Promise.all(effects)) {
        const repeated = entries.find((entry, index) => entries.indexOf(entry) < index)
        if (repeated !== undefined) throw new Violation('repeated effect', `the message or run of ${repeated}`)
      }
      const lists = tags.map((tag) => gateway.get(Journal, tag, once()).list())
      return wholly((await Promise.all(lists)).flat())
    },
  }
}

async function subscribed<Result>(
  { router, clock }: Connection,
  tag: string,
  from: string | undefined,
  use: (gateway: ActorGateway, steps: Steps) => Promise<Result>,
): Promise<Result> {
  const gateway = new ActorGateway(router, registry, undefined, clock)
  const stop = new AbortController()
  const timer = clock.after(subscriptionMsMax, () => stop.abort())
  try {
    const steps = gateway.events(Journal, tag, from, stop.signal)
    if ((await steps.next()).done) throw new Error('the subscription did not start')
    return await use(gateway, steps)
  } finally {
    timer.cancel()
    stop.abort()
  }
}

async function idOfEvent(steps: Steps, name: string): Promise<string | undefined> {
  for await (const { event } of steps) if (event?.name === name) return event.id
  return undefined
}
