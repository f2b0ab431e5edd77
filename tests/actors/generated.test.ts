/** Generated programs on a server whose process for actor code is killed again and again. `ORBIT_FUZZ_SEEDS=2000` runs that many. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { compareProgram, type Subject } from '@orbitkv/actors/suite'
import { seedsFor } from '@orbitkv/base'
import { actorsOf, createClient, runsOf } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'

test('served runs do what their code does as plain JavaScript', async (t) => {
  const { path } = temporaryFolder(t)
  const module = join(import.meta.dirname, 'generated-module.ts')
  const args = ['--data', join(path, 'data'), '--http-port', '0', '--actors', module]
  const seeds = new Set(seedsFor('served runs', { kept: [], fresh: 50 }))
  const server = await startServer(args, {
    env: { ORBIT_SERVER_WORKERS: '1', EFFECTS_FOLDER: path, EFFECTS_PER_PROCESS: `${100 + seeds.size}` },
  })
  const client = createClient(server.listeners.http.url, { timeout: 120_000 })
  const actors = actorsOf(client)
  const subject: Subject = {
    ask: (request) => request(actors),
    delay: (ms) => setTimeout(ms),
    effectsOf(actor) {
      const lines = new Set(readFileSync(join(path, actor), 'utf8').trimEnd().split('\n'))
      return Array.from(lines, (line) => line.split('\t')[1]).sort()
    },
  }
  const queue = seeds.values()
  const work = async (): Promise<void> => {
    for (const seed of queue) await compareProgram(seed, `${seed}`, subject)
  }
  try {
    await Promise.all(Array.from({ length: 20 }, work))
    const { done, cancelled } = await runsOf(actors).count({ type: 'program' })
    assert.equal(done + cancelled, seeds.size)
  } finally {
    await client.close()
    await server.stop()
  }
})
