/** A durable counter on RivetKit with a local engine. Arguments: the engine's port and the number of actors. Prints their URLs. */

import { setTimeout } from 'node:timers/promises'
import { actor, setup } from 'rivetkit'
import { createClient } from 'rivetkit/client'

const [port, count] = process.argv.slice(2).map(Number)
const counter = actor({
  state: { n: 0 },
  actions: {
    async add(ctx, by) {
      ctx.state.n += by
      const { n } = ctx.state
      await ctx.saveState({ immediate: true })
      return n
    },
  },
})
const registry = setup({
  use: { counter },
  startEngine: true,
  engineHost: '127.0.0.1',
  enginePort: port,
  noWelcome: true,
})
await registry.startAndWait()
const client = createClient({ endpoint: `http://127.0.0.1:${port}`, token: 'default' })
const urls = []
for (let index = 0; index < count; index++) urls.push(await urlOf(String(index)))
console.log(JSON.stringify({ urls }))

/** By id, so that the measured calls need no lookup of the key. A new engine asks for retries while its storage starts. */
async function urlOf(key) {
  for (let attempts = 1; ; attempts++) {
    try {
      const handle = client.counter.getForId(await client.counter.getOrCreate([key]).resolve())
      await handle.add(0)
      return await handle.getGatewayUrl()
    } catch (error) {
      if (attempts === 50) throw error
      await setTimeout(200)
    }
  }
}
