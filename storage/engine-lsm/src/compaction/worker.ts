/** The entry point of the compaction thread. Started by channel.ts. */

import { workerData } from 'node:worker_threads'
import { OwnedDirectory, realClock, realDisk } from '@orbitkv/runtime'
import type { WorkerSetup } from './channel.ts'
import { Compactor } from './compactor.ts'
import type { Request } from './protocol.ts'

const { isNative, port, signal, ...setup } = workerData as WorkerSetup

const directory = new OwnedDirectory(realDisk({ native: isNative }), setup.directory)
directory.guard(setup.directory)
const compactor = new Compactor(directory.disk, realClock, setup, (report) => {
  port.postMessage(report)
  Atomics.add(signal, 0, 1)
  Atomics.notify(signal, 0)
})
port.on('message', (request: Request) => compactor.handle(request))
