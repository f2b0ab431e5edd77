/** `eventsKept` counts events, not the numbers that restores have skipped. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { restore } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { Embedded, placement } from './harness.ts'

test('trimming goes on across two restores, and leaves `eventsKept` events', async (t) => {
  const { path } = temporaryFolder(t)
  const options = { instruments: { '*': { tick: '0.01', lot: '0.5' } }, eventsKept: 2500 }
  const embedded = await Embedded.open(t, options)
  for (const [round, batches] of [20, 10, 10].entries()) {
    if (round > 0) {
      await embedded.store.backup(`${path}/backup-${round}`)
      await embedded.close()
      embedded.path = `${path}/restored-${round}`
      await restore(`${path}/backup-${round}`, embedded.path)
      await embedded.reopen(options)
    }
    for (let batch = 0; batch < batches; batch++)
      await embedded.orders.execute(Array.from({ length: 100 }, (_, i) => placement(`${round} ${batch} ${i}`)))
  }
  const read = (after: number) => embedded.orders.history({ instrument: 'BTC', after })
  await eventually(() =>
    read(600).then(
      () => false,
      ({ code }) => code === 'orders.events_trimmed',
    ),
  )
  let count = 0
  for (let page = await read(1500); page.events.length > 0; page = await read(page.sequence))
    count += page.events.length
  assert.equal(count, 2500)
})
