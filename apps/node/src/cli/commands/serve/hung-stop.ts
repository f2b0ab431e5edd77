/** Ends a server that has been told to stop, but whose disk keeps it from closing its stores. */

import { formatDuration, second } from '@orbitkv/base'
import { type DiskMonitor, realDisk, type Timer } from '@orbitkv/runtime'
import type { NodeOptions } from '../../../server/component.ts'

const pendingMsMax = 5 * second
const checkMs = 1 * second

/**
 * Call this when the stop begins. From `server.drain_timeout` on, a sync that has been pending for `pendingMsMax` kills the
 * process. That loses nothing that was acknowledged as durable. A stop that is merely long is left to finish.
 */
export function killIfDiskHangs({ config, clock, logger }: NodeOptions, monitor: DiskMonitor): Timer {
  const directory = config.get('persistence.mmap.data_dir')
  const disk = monitor.watch(realDisk(), directory)
  const killIfPendingFor = (limitMs: number): void => {
    const { pendingMs } = monitor.progress()
    if (pendingMs < limitMs) return
    logger.tell('error', 'cannot stop cleanly: the disk hangs', { pending: formatDuration(pendingMs) })
    // An exit would wait for the thread that is in the sync. The first process of a container ignores its own SIGKILL.
    process.kill(process.pid, 'SIGKILL')
    process.abort()
  }
  // A second signal exits without waiting for the deadline.
  process.once('exit', () => killIfPendingFor(checkMs))
  const check = (): void => {
    killIfPendingFor(pendingMsMax)
    // The stop may be waiting for a table's own thread, whose syncs the monitor does not see.
    if (monitor.progress().pendingMs === 0) disk.syncDirectory(directory).catch(() => undefined)
    timer = clock.after(checkMs, check)
  }
  let timer = clock.after(config.get('server.drain_timeout'), check)
  return { cancel: () => timer.cancel() }
}
