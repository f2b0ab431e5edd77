/** Kills of a process that converts a store with warm files and cold values. `ORBIT_KILLS` sets their number. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { watch } from 'node:fs'
import { test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { convert, tiersOf } from 'orbitkv'
import { assertWhole, directories, fill, openTiered, smallFiles } from './stores.ts'

const routes = [
  ['mmap', 'lsm_tree'],
  ['lsm_tree', 'rocksdb'],
  ['mmap', 'btree'],
  ['lsm_tree', 'mmap'],
] as const

for (let kill = 0; kill < Number(process.env.ORBIT_KILLS ?? 8); kill++) {
  const [from, backend] = routes[kill % routes.length]
  const round = Math.floor(kill / routes.length)
  // Renaming orbit.json commits the conversion; creating convert/ begins its copy.
  const [file, delayMs] = round % 2 === 0 ? ['orbit.json', round / 2] : ['convert', 15 * round]

  test(`${from} to ${backend}: a kill ${delayMs} ms after ${file} changes loses nothing`, async (t) => {
    const { data, warmDirectory, coldTarget } = directories(t)
    const tiering = { warmDirectory, coldTarget }
    let store = await openTiered(data, tiering, { backend: from })
    await fill(store)
    for (const tier of ['cold', 'warm'] as const) await tiersOf(store).move(tier)
    await store.close()

    const options = { ...smallFiles, backend, tiering }
    const watcher = watch(data)
    t.after(() => watcher.close())
    const changed = new Promise((resolve) => watcher.on('change', (_, name) => name === file && resolve(name)))
    const program = `await (await import('orbitkv')).convert(${JSON.stringify(data)}, ${JSON.stringify(options)})`
    const child = spawn(process.execPath, ['--conditions=orbit-source', '--input-type=module', '-e', program], {
      cwd: import.meta.dirname,
      stdio: 'inherit',
    })
    const exited = once(child, 'exit')
    assert.equal(await Promise.race([changed, exited]), file)
    if (delayMs > 0) await realClock.sleep(delayMs)
    child.kill('SIGKILL')
    await exited

    await convert(data, options)
    store = await openTiered(data, undefined, { backend })
    await assertWhole(store)
    await store.close()
  })
}
