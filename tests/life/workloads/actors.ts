/** An actor for each tag, which keeps a list and emits an event for each entry. A subscriber notes the events' ids. */

import { ActorGateway, actorService, Registry } from '@orbitkv/actors'
import { defineActor } from '@orbitkv/actors/api'
import { type CreateWorkload, tags, wholly } from './workload.ts'

const Journal = defineActor({
  name: 'journal',
  state: () => ({ entries: [] as string[] }),
  methods: {
    append(ctx, entry: string): void {
      ctx.state.entries.push(entry)
      ctx.emit(entry)
    },
    list: (ctx) => [...ctx.state.entries],
  },
})

export const actors: CreateWorkload = () => {
  const registry = Registry.fromExports({ Journal })
  let reads = 0
  return {
    name: 'actor',
    place: { tags: 1 },
    services: [actorService({ registry })],
    async write({ router, clock }, id, [tag]) {
      const gateway = new ActorGateway(router, registry, undefined, clock)
      const stop = new AbortController()
      const timer = clock.after(3000, () => stop.abort())
      try {
        const steps = gateway.events(Journal, tag, undefined, stop.signal)
        await steps.next()
        // The default key is random, and its length would make a seed unrepeatable.
        await gateway.get(Journal, tag, { idempotencyKey: id }).append(id)
        const seen = async (): Promise<string[]> => {
          for await (const { event } of steps) if (event?.name === id) return [`event ${event.id} of actor ${tag}`]
          return []
        }
        return await seen().catch(() => [])
      } finally {
        timer.cancel()
        stop.abort()
      }
    },
    async read({ router, clock }) {
      const gateway = new ActorGateway(router, registry, undefined, clock)
      const lists = tags.map((tag) => gateway.get(Journal, tag, { idempotencyKey: `read ${++reads}` }).list())
      return wholly((await Promise.all(lists)).flat())
    },
  }
}
