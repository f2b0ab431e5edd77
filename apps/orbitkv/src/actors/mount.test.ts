/** The handover between two mounts of one directory. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { defineActor } from '../actors.ts'
import { Mount } from './mount.ts'

test('a call that was held during a slow stop reaches the next owner', {
  skip: process.platform === 'win32',
}, async (t) => {
  const started = Promise.withResolvers<void>()
  const monotonic = realClock.monotonic.bind(realClock)
  let skippedMs = 0
  t.mock.method(realClock, 'monotonic', () => monotonic() + skippedMs)
  const Job = defineActor({
    name: 'job',
    state: () => ({}),
    methods: {
      async work(ctx) {
        await ctx.step('first', () => started.resolve())
        await ctx.sleep(50)
        return 'done'
      },
    },
    async onDeactivate() {
      await realClock.turn()
      skippedMs = 6000
      await realClock.sleep(60)
    },
  })
  const directory = mkdtempSync(join(tmpdir(), 'orbit-mount-'))
  const [old, next] = [0, 1].map(() => new Mount(directory, { actors: [Job], handleSignals: false }))
  t.after(() => next.close().finally(() => rmSync(directory, { recursive: true })))
  await old.start()
  await next.start()
  const work = old.gateway.get(Job, 'a').work()
  await started.promise
  const [result] = await Promise.all([work, old.close()])
  assert.equal(result, 'done')
})
