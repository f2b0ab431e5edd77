/** Loaded into the soak's server. It keeps V8's account of the memory in a file, and forces no garbage collection. */

import { renameSync, writeFileSync } from 'node:fs'
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8'
import { isMainThread } from 'node:worker_threads'

function report(): void {
  const path = `heap-${process.pid}.json`
  writeFileSync(`${path}.new`, JSON.stringify({ ...getHeapStatistics(), spaces: getHeapSpaceStatistics() }))
  renameSync(`${path}.new`, path)
}

if (isMainThread) {
  report()
  setInterval(report, 1000).unref()
}
