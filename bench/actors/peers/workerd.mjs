/** A durable counter as a Durable Object with SQLite storage. The reply waits for the write to be synced. */

import { DurableObject } from 'cloudflare:workers'

export class Counter extends DurableObject {
  add(by) {
    const { kv } = this.ctx.storage
    const n = (kv.get('n') ?? 0) + by
    kv.put('n', n)
    return n
  }
}

export default {
  async fetch(request, { counters }) {
    const { args } = await request.json()
    const id = request.url.slice(request.url.lastIndexOf('/') + 1)
    return Response.json({ result: await counters.getByName(id).add(...args) })
  },
}
