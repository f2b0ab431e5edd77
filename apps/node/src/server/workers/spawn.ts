/**
 * Runs a worker in its own thread (thread.ts) and controls it by messages.
 *
 * If a thread dies, the server stops, because the thread's shards would be unreachable. The writes that it acknowledged
 * are already on disk. A cluster node also stops if a thread is stuck, because that thread would keep receiving its
 * share of the clients.
 */

import { MessageChannel, type MessagePort, type Transferable, Worker } from 'node:worker_threads'
import { formatDuration, second } from '@orbitkv/base'
import { fromPlainError, type PlainError } from '@orbitkv/routing'
import { DiskMonitor, type Timer } from '@orbitkv/runtime'
import type { Env, Origin } from '../../config/load.ts'
import { cliErrors } from '../../errors.ts'
import { workerHeapLimits } from '../heap-budget.ts'
import type { Logger } from '../log.ts'
import { channelOver } from './ports.ts'
import { watchLoop } from './watchdog.ts'
import type { WorkerControl, WorkerOptions, WorkerSetup } from './worker.ts'

export interface ThreadSetup extends WorkerSetup {
  readonly values: readonly (readonly [path: string, value: unknown, origin: Origin])[]
  readonly configFile: string | undefined
  readonly env: Env
  readonly startWarnings: WorkerOptions['startWarnings']
  readonly isNew: WorkerOptions['isNew']
  readonly control: MessagePort
}

/** A call from the main thread to a worker thread. `abort` cancels a startup that is waiting. */
export type ControlRequest = readonly [method: keyof WorkerControl | 'abort' | 'ping', argument?: unknown]

export type ThreadEvent =
  | { readonly kind: 'log'; readonly line: Parameters<Logger['tell']> }
  | { readonly kind: 'recovering'; readonly bytesDone: number; readonly bytesTotal: number }
  | { readonly kind: 'opening' }
  | { readonly kind: 'failed'; readonly error: PlainError }

/**
 * How long to wait for a stuck thread to terminate before killing the process. A thread cannot be terminated while it
 * is in a system call.
 */
const terminateMsMax = 5 * second

export function spawnWorker(
  options: WorkerOptions,
  setup: WorkerSetup,
  transfer: readonly Transferable[],
): WorkerControl {
  const { config, clock, env, signal, startWarnings, isNew } = options
  const { port1, port2: control } = new MessageChannel()
  const channel = channelOver<ControlRequest, unknown>(port1, options.nodeMetrics)
  const values = [...config.values].map(([path, { value, origin }]) => [path, value, origin] as const)
  const workerData: ThreadSetup = {
    ...setup,
    values,
    configFile: config.file,
    env,
    startWarnings,
    isNew,
    control,
  }
  const file = new URL(import.meta.url.endsWith('.ts') ? './thread.ts' : './thread.js', import.meta.url)
  // Turn off descriptor tracking. Otherwise Node would warn about every descriptor that the native addon opens, and
  // close them a second time when the thread ends.
  const thread = new Worker(file, {
    workerData,
    transferList: [control, ...transfer],
    trackUnmanagedFds: false,
    resourceLimits: workerHeapLimits(config),
  })
  let isRunning = true
  let isStuck = false
  let watchdog: Timer | undefined
  const lose = (error: Error): void => {
    if (isRunning) options.fail(error)
    isRunning = false
    channel.close(error.message)
  }
  const died = (error: Error): void =>
    lose(cliErrors.worker_died({ worker: setup.index, reason: error.message }, error))
  const watch = (): Timer => {
    const timeoutMs = config.get('cluster.stuck_timeout') + config.get('redis.script_ms')
    return watchLoop(
      clock,
      timeoutMs,
      () => ask('ping'),
      () => {
        isStuck = true
        lose(cliErrors.worker_stuck({ worker: setup.index, time: formatDuration(timeoutMs) }))
      },
    )
  }
  thread.on('error', died).on('exit', (code) => died(new Error(`it exited with code ${code}`)))
  thread.on('message', (event: ThreadEvent) => {
    if (event.kind === 'log') options.logger.tell(...event.line)
    else if (event.kind === 'recovering') options.recovering(event.bytesDone, event.bytesTotal)
    else if (event.kind === 'opening') options.stillOpening?.()
    else options.fail(fromPlainError(event.error))
  })
  const ask = <Result>(method: ControlRequest[0], argument?: unknown): Promise<Result> =>
    channel.call([method, argument]) as Promise<Result>
  const abort = (): void => void ask('abort').catch(() => {})
  return {
    async start() {
      if (signal?.aborted) abort()
      signal?.addEventListener('abort', abort)
      await ask('start').finally(() => signal?.removeEventListener('abort', abort))
      if (setup.layout.kind === 'cluster') watchdog = watch()
    },
    listen: (first) => ask('listen', first),
    joined: (listeners) => ask('joined', listeners),
    report: () => ask('report'),
    notReady: () => ask('notReady'),
    metrics: (machine) => ask('metrics', machine),
    drain: (deadlineMs) => ask('drain', deadlineMs),
    async stop() {
      try {
        if (isRunning) await ask('stop')
      } finally {
        isRunning = false
        watchdog?.cancel()
        // Use SIGKILL, because even `process.exit` would wait for the thread.
        const killer = isStuck ? clock.after(terminateMsMax, () => process.kill(process.pid, 'SIGKILL')) : undefined
        await thread.terminate()
        killer?.cancel()
        new DiskMonitor({ clock, memory: setup.diskMemory }).endWorker(setup.index)
      }
    },
  }
}
