/** Random lives of a store that backs up to a folder. backup-life.ts has the events and the oracle. */

import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import type { Backend } from 'orbitkv'
import { backends, live } from './backup-life.ts'

const keptSeeds: Partial<Record<Backend, number[]>> = {
  // In the first three and that of btree, an old copy is backed up, and then a newer copy of the same history. In the others,
  // a backup's listed time lies within another history.
  mmap: [2722457378, 2537031133, 682615067, 3907415973, 2997937174, 1053578350],
  btree: [4286676971],
}

for (const backend of backends) {
  for (const seed of seedsFor(`backup lives on ${backend}`, { kept: keptSeeds[backend] ?? [], fresh: 1 }))
    test(`no event changes what a backup restores, starting on ${backend} (seed ${seed})`, (t) =>
      live(t, { backend, seed }))
}

test('the listed time of a full backup restores it, although the backup before was ahead of the clock', (t) => {
  const ahead = ['setClock', 'write', 'repair', 'backUp'] as const
  const reset = ['resetTime', 'repair', 'backUp', 'write', 'backUp', 'write', 'backUp'] as const
  return live(t, { backend: 'mmap', seed: 4, script: [...ahead, ...reset] })
})

test('the listed time of a backup restores it, although later writes were made under a clock that was set back', (t) =>
  live(t, { backend: 'mmap', seed: 2509104085 }))

for (const event of ['compact', 'convert', 'repair'] as const) {
  test(`an old copy that has outrun its backups is refused after the event ${event}`, (t) =>
    live(t, { backend: 'mmap', seed: 2, script: ['putBack', 'write', 'write', 'write', 'write', event, 'backUp'] }))
}
