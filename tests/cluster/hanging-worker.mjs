// @ts-check
/**
 * Loaded ahead of a node by a test. Its worker 1 blocks for good once the file named by HANGS_WHEN exists. It does so
 * during a sync, whose end it then never records.
 */

import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { workerData } from 'node:worker_threads'

if (workerData?.index === 1 && workerData.layout !== undefined) {
  const path = process.env.HANGS_WHEN ?? ''
  setInterval(async () => {
    if (!existsSync(path)) return
    const { DiskMonitor, realClock, realDisk } = await import('@orbitkv/runtime')
    const monitor = new DiskMonitor({ clock: realClock, worker: 1, memory: workerData.diskMemory })
    void monitor.watch(realDisk(), dirname(path)).syncDirectory(dirname(path))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
  }, 50).unref()
}
