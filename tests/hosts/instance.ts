/** An instance of an application with mounted actors. Its arguments are its name, and `closes` if it handles SIGTERM. */

import { appendFileSync, existsSync } from 'node:fs'
import { createServer } from 'node:http'
import { defineActor } from 'orbitkv/actors'
import { actorHandler, mountActors } from 'orbitkv/actors/http'
import { eventually } from '../support/wait.ts'

/** A step ends once the folder has a file of its name. */
export function jobOf(instance: string, folder: string) {
  return defineActor({
    name: 'job',
    state: () => ({ n: 0 }),
    timeout: 120_000,
    methods: {
      where: () => instance,
      add(ctx) {
        ctx.emit('added', ++ctx.state.n)
        return ctx.state.n
      },
      async work(ctx, ...steps: string[]) {
        for (const step of steps) {
          await ctx.step(step, async () => {
            appendFileSync(`${folder}/effects`, `${step} in ${instance}\n`)
            await eventually(() => existsSync(`${folder}/${step}`))
          })
        }
        return 'done'
      },
    },
  })
}

if (import.meta.filename === process.argv[1]) {
  const Job = jobOf(process.argv[2], '.')
  const actors = mountActors('data', { actors: [Job] })
  const handler = actorHandler(actors, { types: [Job] })
  const server = createServer(handler.node).on('upgrade', handler.upgrade)
  if (process.argv[3] === 'closes') process.once('SIGTERM', () => server.close())
  await actors.start()
  if (process.argv[3] === 'closes') process.once('SIGTERM', () => console.log('stopping'))
  server.listen(0, '127.0.0.1', () => console.log(`http://127.0.0.1:${Object(server.address()).port}`))
}
