/** Starts a compactor and connects a tree to it. It runs in a worker thread on a real disk, and on this thread otherwise. */

import { MessageChannel, type MessagePort, receiveMessageOnPort } from 'node:worker_threads'
import type { TableContext } from '@orbitkv/engine'
import { startOwnThread } from '@orbitkv/runtime'
import { lsmErrors } from '../errors.ts'
import { Compactor } from './compactor.ts'
import type { CompactorSetup, Report, Request } from './protocol.ts'

export interface Channel {
  send(request: Request): void
  /** Delivers pending reports synchronously. */
  poll(): void
  /** Blocks until a report arrives or the timeout passes. Absent if the compactor runs on this thread. */
  block?(timeoutMs: number): void
  /** Sets whether pending reports keep the process alive. */
  keepAlive(isAwaited: boolean): void
  close(): Promise<void>
}

export interface Listener {
  report(report: Report): void
  died(error: Error): void
}

export interface WorkerSetup extends CompactorSetup {
  readonly isNative: boolean
  readonly port: MessagePort
  /** Counts the reports sent. */
  readonly signal: Int32Array
}

export function openChannel({ disk, clock }: TableContext, setup: CompactorSetup, listener: Listener): Channel {
  if (disk.kind === 'native' || disk.kind === 'javascript')
    return workerChannel(setup, disk.kind === 'native', listener)
  const compactor = new Compactor(disk, clock, setup, listener.report)
  return { send: (request) => compactor.handle(request), poll() {}, keepAlive() {}, async close() {} }
}

function workerChannel(setup: CompactorSetup, isNative: boolean, listener: Listener): Channel {
  const { port1: port, port2 } = new MessageChannel()
  const signal = new Int32Array(new SharedArrayBuffer(4))
  let isClosed = false
  const worker = startOwnThread(
    new URL(import.meta.url.endsWith('.ts') ? './worker.ts' : './worker.js', import.meta.url),
    {
      workerData: { ...setup, isNative, port: port2, signal } satisfies WorkerSetup,
      transferList: [port2],
      // Each block allocates a buffer that only garbage collection frees, so make collections frequent.
      resourceLimits: { maxYoungGenerationSizeMb: 2 },
    },
    (cause) => {
      if (!isClosed) listener.died(lsmErrors.worker_failed({ path: setup.directory, reason: cause.message }, cause))
    },
  )
  let received = 0
  const deliver = (report: Report): void => {
    received++
    listener.report(report)
  }
  const poll = (): void => {
    while (Atomics.load(signal, 0) > received) deliver(receiveMessageOnPort(port)?.message)
  }
  port.on('message', deliver).unref()
  worker.unref()
  return {
    send: (request) => port.postMessage(request),
    poll,
    block(timeoutMs) {
      // A report can arrive before it is counted.
      const sent = Atomics.load(signal, 0)
      if (sent <= received) Atomics.wait(signal, 0, sent, timeoutMs)
      poll()
    },
    keepAlive: (isAwaited) => (isAwaited ? worker.ref() : worker.unref()),
    async close() {
      isClosed = true
      port.close()
      // Node closes the files that the thread has open.
      await worker.terminate()
    },
  }
}
