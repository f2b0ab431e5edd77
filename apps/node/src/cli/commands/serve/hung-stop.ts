/** Ends a server that has been told to stop, but whose disk keeps it from closing its stores. */

import { second } from '@orbitkv/base'
import { type DiskMonitor, diskProblem, realDisk, type Timer } from '@orbitkv/runtime'
import type { NodeOptions } from '../../../server/component.ts'

const checkMs = 1 * second
/** Time is counted in checks, so that an event loop that is held by a long close is not taken for a hung disk. */
const stuckChecksMax = 5

/**
 * Call this when the stop begins. From `server.drain_timeout` on, it kills the process if a test sync does not return or the
 * disk counts as hung. That loses nothing that was acknowledged as durable. A stop that is merely long is left to finish.
 */
export function killIfDiskHangs({ config, clock, logger }: NodeOptions, monitor: DiskMonitor): Timer {
  const disk = realDisk()
  let isTesting = false
  let stuckChecks = 0
  const kill = (): void => {
    logger.tell('error', 'cannot stop cleanly: the disk hangs')
    // An exit would wait for the thread that is in the sync. The first process of a container ignores its own SIGKILL.
    process.kill(process.pid, 'SIGKILL')
    process.abort()
  }
  // A second signal exits without waiting for the deadline.
  process.once('exit', () => {
    if ((isTesting && stuckChecks > 0) || monitor.progress().pendingMs >= checkMs) kill()
  })
  const endTest = (): void => {
    isTesting = false
  }
  const check = (): void => {
    // Some file systems sync an unchanged directory without touching the disk, so the test alone is not enough.
    const isStuck = isTesting || diskProblem(monitor.progress())?.kind === 'disk-hung'
    stuckChecks = isStuck ? stuckChecks + 1 : 0
    if (stuckChecks >= stuckChecksMax) kill()
    if (!isTesting) disk.syncDirectory(config.get('persistence.mmap.data_dir')).then(endTest, endTest)
    isTesting = true
    timer = clock.after(checkMs, check)
  }
  let timer = clock.after(config.get('server.drain_timeout'), check)
  return { cancel: () => timer.cancel() }
}
