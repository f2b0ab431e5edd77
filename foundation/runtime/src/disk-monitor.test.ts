/** The disk monitor, on the simulated disk and across real threads. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { realClock } from './clock.ts'
import { DiskMonitor } from './disk-monitor.ts'
import { SimulatedClock, SimulatedDisk } from './simulated/index.ts'

function twoWorkers() {
  const clock = new SimulatedClock()
  const disk = new SimulatedDisk()
  for (const directory of ['/data', '/data-backups']) disk.makeDirectory(directory)
  const first = new DiskMonitor({ clock, workerCount: 2 })
  const second = new DiskMonitor({ clock, worker: 1, memory: first.memory })
  const watched = second.watch(disk, '/data')
  const file = watched.open('/data/file', 'create')
  const syncTaking = async (ms: number): Promise<void> => {
    const hold = disk.holdSyncs()
    const synced = file.sync()
    await clock.advance(ms)
    hold.release()
    await synced
  }
  return { clock, disk, first, watched, file, syncTaking }
}

test('a worker sees the age of the oldest sync that another is waiting for', async () => {
  const { clock, disk, first, file } = twoWorkers()
  const hold = disk.holdSyncs()
  const syncs = [file.sync()]
  await clock.advance(700)
  syncs.push(file.sync())
  await clock.advance(300)
  assert.equal(first.progress().pendingMs, 1000)
  hold.release()
  await Promise.all(syncs)
  assert.equal(first.progress().pendingMs, 0)
})

test('the latency ignores an outlier, follows a lasting change, and is unknown on an idle disk', async () => {
  const { clock, first, syncTaking } = twoWorkers()
  for (const ms of [2, 2, 900, 2]) await syncTaking(ms)
  assert.equal(first.progress().syncMs, 2)
  for (let count = 0; count < 9; count++) await syncTaking(300)
  assert.equal(first.progress().syncMs, 300)
  await clock.advance(6000)
  assert.deepEqual([first.progress().syncMs, first.progress().recentSyncs], [undefined, 0])
})

test('failed syncs and writes are counted, but not a full disk or another directory', async () => {
  const { clock, disk, first, watched, file } = twoWorkers()
  for (const error of ['full', 'failed'] as const) {
    disk.fail({ operation: 'write', error })
    assert.throws(() => file.write(new Uint8Array(1), 0, 1, 0))
  }
  for (const directory of ['/data-backups', '/data']) {
    disk.fail({ operation: 'syncDirectory', error: 'failed' })
    await assert.rejects(watched.syncDirectory(directory))
  }
  disk.fail({ operation: 'sync', error: 'failed' })
  await assert.rejects(file.sync())
  await clock.advance(40)
  const lastError = { ageMs: 40, message: 'sync of /data/file failed: EIO: i/o error, simulated' }
  assert.deepEqual(first.progress(), { pendingMs: 0, syncMs: undefined, recentSyncs: 0, errors: 3, lastError })
})

test('the age of a sync in another thread is measured on the same time scale', async () => {
  const monitor = new DiskMonitor({ clock: realClock, workerCount: 2 })
  const source = `
    import { workerData } from 'node:worker_threads'
    const { DiskMonitor, realClock } = await import(workerData.runtime)
    const monitor = new DiskMonitor({ clock: realClock, worker: 1, memory: workerData.memory })
    monitor.watch({ syncDirectory: () => new Promise(() => {}) }, '/').syncDirectory('/')`
  const workerData = { runtime: import.meta.resolve('./index.ts'), memory: monitor.memory }
  const startedMs = realClock.monotonic()
  await once(new Worker(new URL(`data:text/javascript,${encodeURIComponent(source)}`), { workerData }), 'exit')
  await realClock.sleep(50)
  const { pendingMs } = monitor.progress()
  assert.ok(pendingMs > 0 && pendingMs <= realClock.monotonic() - startedMs + 15, `${pendingMs} ms`)
})
