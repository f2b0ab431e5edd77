/** The Hono application. It hosts the actors itself, unless ORBIT_URLS names the nodes of a cluster that does. */

import { serve } from '@hono/node-server'
import { buildSync } from 'esbuild'
import { Hono } from 'hono'
import { openActors } from 'orbitkv/actors'
import { type ActorHandler, actorHandler } from 'orbitkv/actors/http'
import { createClient } from 'orbitkv/client'
import { Assistant } from './assistant.ts'

const cluster = process.env.ORBIT_URLS?.split(',')
const { outputFiles } = buildSync({
  entryPoints: [`${import.meta.dirname}/page.tsx`],
  define: { CLUSTER: JSON.stringify(cluster ?? null) },
  bundle: true,
  write: false,
})
const html = '<!doctype html><html lang="en"><title>Assistant</title><main></main><script src="/page.js"></script>'
const app = new Hono()
app.get('/', (c) => c.html(html))
app.get('/page.js', (c) => c.body(outputFiles[0].text, 200, { 'content-type': 'text/javascript' }))

const actors = cluster ? undefined : await openActors('./data', { actors: [Assistant] })
const handler: ActorHandler | undefined = actors && actorHandler(actors, { types: [Assistant] })
if (handler) app.all('/orbit/*', (c) => handler.fetch(c.req.raw))
else {
  const db = createClient(cluster!)
  app.post('/token', async (c) => c.text(await db.tokens.issue(['~actor:assistant:*', '+orbit.actor', '+orbit.watch'])))
}

const address = { hostname: '127.0.0.1', port: Number(process.env.PORT ?? 3000) }
const server = serve({ fetch: app.fetch, ...address }, ({ port }) => console.log(`http://127.0.0.1:${port}`))
if (handler) server.on('upgrade', handler.upgrade)

process.once('SIGTERM', async () => {
  handler?.close()
  await actors?.close()
  process.exit()
})
