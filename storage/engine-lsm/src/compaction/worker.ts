/** The entry point of the compaction thread. Started by channel.ts. */

import { workerData } from 'node:worker_threads'
import { second } from '@orbitkv/base'
import { OwnedDirectory, realClock, realDisk, shrinkHeap, type Timer } from '@orbitkv/runtime'
import type { WorkerSetup } from './channel.ts'
import { Compactor } from './compactor.ts'
import type { Request } from './protocol.ts'

/** An idle thread allocates nothing, so V8 may leave its garbage for a long time. It is collected after this delay. */
const idleMs = 5 * second
let shrinking: Timer | undefined

const { isNative, port, signal, ...setup } = workerData as WorkerSetup

const directory = new OwnedDirectory(realDisk({ native: isNative }), setup.directory)
directory.guard(setup.directory)
const compactor = new Compactor(directory.disk, realClock, setup, (report) => {
  port.postMessage(report)
  Atomics.add(signal, 0, 1)
  Atomics.notify(signal, 0)
  shrinking?.cancel()
  if (report.isIdle) shrinking = realClock.after(idleMs, () => void shrinkHeap())
})
port.on('message', (request: Request) => {
  shrinking?.cancel()
  compactor.handle(request)
})
