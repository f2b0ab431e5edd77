/**
 * Reduces interference with the server's event loops from helper threads and from needless garbage collection.
 *
 * On a single core, the server competes with Node's own threads. Log preallocation and GC marking are not urgent, but
 * an event loop that wakes while they run waits milliseconds for the CPU. This caused most of the slowest 1% of writes
 * (docs/decisions/connections.md).
 *
 * Invariant: threads that run event loops keep their priority.
 */

import { readdirSync, readFileSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { constants, setPriority } from 'node:os'
import { setFlagsFromString } from 'node:v8'

/** The helper thread names in Node 24 and 26. Where threads are unnamed, nothing matches. */
const helpers = ['libuv-worker', 'V8Worker', 'node-V8Worker']
const threadsFolder = '/proc/self/task'
/**
 * The thresholds at which V8 starts incremental marking, in percent of the heap's headroom after a collection. By
 * default it starts once the headroom is smaller than the young generation. That is always true of the server's small
 * heap, so V8 would mark the whole heap twice a second.
 */
const collecting = { soon: 50, now: 75 }

export async function prioritizeEventLoops(): Promise<void> {
  setFlagsFromString(`--incremental-marking-soft-trigger=${collecting.soon}`)
  setFlagsFromString(`--incremental-marking-hard-trigger=${collecting.now}`)
  if (process.platform !== 'linux') return
  // The libuv thread pool starts lazily, so give it some work first.
  await stat(threadsFolder)
  for (const thread of readdirSync(threadsFolder)) {
    try {
      const name = readFileSync(`${threadsFolder}/${thread}/comm`, 'utf8').trim()
      if (!helpers.includes(name)) continue
      // On Linux, priority is per thread. Do not use the lowest priority: requests wait for the disk syncs that these
      // threads perform, even on a busy machine.
      setPriority(Number(thread), constants.priority.PRIORITY_BELOW_NORMAL)
      // An event loop stops until all threads that share its collection are done. On busy cores these get their turn late.
      if (name.endsWith('V8Worker')) setFlagsFromString('--no-parallel-scavenge')
    } catch {
      // The thread has exited, or the system forbids the change. This is only an optimization.
    }
  }
}
