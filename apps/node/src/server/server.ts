/**
 * The composition root: runs the workers through the phases described in component.ts.
 *
 * A single worker runs in the calling thread. With several, each has its own thread, and the calling thread handles no
 * requests. Invariant: no client is accepted before every shard is open, and no store closes before every worker has
 * drained.
 */

import { newClientCounters } from '@orbitkv/access'
import { type Family, type MachineResources, type MetricsPage, mergeFamilies } from '@orbitkv/metrics'
import { DiskMonitor, diskProblem } from '@orbitkv/runtime'
import type { ComponentModule, Layout, Listeners, NodeOptions } from './component.ts'
import { loadComponents } from './components/index.ts'
import type { DataDirectory } from './data-directory.ts'
import { EarlyProbes } from './long-start.ts'
import { machineResources, startNodeMetrics, turnedAwayFamily, withActorMemory } from './metrics.ts'
import { logProblems } from './monitoring/problems.ts'
import { spawnWorker } from './workers/spawn.ts'
import {
  LocalWorker,
  type WorkerControl,
  type WorkerOptions,
  type WorkerReport,
  type WorkerSetup,
} from './workers/worker.ts'

export interface Server {
  readonly layout: Layout
  readonly workers: readonly WorkerControl[]
  readonly listenersByWorker: readonly Listeners[]
  readonly metrics: MetricsPage | undefined
  /** Resolves to the first fatal error. */
  readonly failure: Promise<Error>
  report(): Promise<WorkerReport>
  /** Lets running requests finish for at most `deadlineMs`, then stops. */
  close(deadlineMs: number): Promise<void>
  /** Stops without draining. */
  stop(): Promise<void>
}

/**
 * Starts the workers and their listeners. The server releases `directory` when it stops or fails to start. `diskMonitor`
 * must have been created for at least as many workers as the directory's layout has.
 */
export async function startServer(
  options: NodeOptions,
  directory: DataDirectory,
  diskMonitor: DiskMonitor = new DiskMonitor({
    clock: options.clock,
    workerCount: directory.layout.shardsByWorker.length,
  }),
): Promise<Server> {
  const { config, logger } = options
  const { layout } = directory
  let fail: (error: Error) => void
  const failure = new Promise<Error>((resolve) => {
    fail = resolve
  })
  let workers: WorkerControl[] = []
  let metrics: MetricsPage | undefined
  // This thread logs for the disk, because a hung disk may block the workers.
  const diskLog =
    layout.kind === 'cluster'
      ? undefined
      : logProblems(options, () => [diskProblem(diskMonitor.progress()) ?? []].flat())
  const earlyProbes = new EarlyProbes(options.clock, (notReady) =>
    startNodeMetrics({ ...options, collect: refuseScrape, notReady, folder: undefined }).catch((error: unknown) => {
      logger.log('warn', 'cannot answer probes during the start', error)
      return undefined
    }),
  )
  const stop = async (): Promise<void> => {
    diskLog?.cancel()
    await earlyProbes.close()
    await metrics?.close()
    await onAll(workers, (worker) => worker.stop()).finally(() => directory.release())
  }
  const folder = config.get('persistence.backend') === 'memory' ? undefined : config.get('persistence.mmap.data_dir')
  const collect = async (machine: MachineResources): Promise<Family[]> =>
    withActorMemory(
      mergeFamilies([
        ...(await onAll(workers, (worker) => worker.metrics(machine))),
        [turnedAwayFamily({ metrics: metrics?.turnedAway ?? 0 })],
      ]),
    )
  // If one worker fails to start, abort the others. In a cluster they would otherwise keep waiting for it.
  const starting = new AbortController()
  const failedStart = (error: Error): void => {
    fail(error)
    starting.abort(error)
  }
  try {
    const workerOptions: WorkerOptions = {
      ...options,
      signal: AbortSignal.any([starting.signal, ...(options.signal ? [options.signal] : [])]),
      fail: (error) => fail(error),
      // A standalone server's event loop is blocked while its store opens.
      ...(layout.kind === 'cluster' && { stillOpening: earlyProbes.noteProgress }),
      nodeMetrics: async () => collect(machineResources(folder)),
    }
    workers = createWorkers(
      workerOptions,
      { layout, diskMemory: diskMonitor.memory },
      await loadComponents(config, options.env),
    )
    await onAll(workers, (worker) => worker.start().catch(failedStart))
    starting.signal.throwIfAborted()
    await directory.markCreated()
    const first = await workers[0]!.listen(undefined)
    const listenersByWorker = [first, ...(await onAll(workers.slice(1), (worker) => worker.listen(first)))]
    await onAll(workers, (worker) => worker.joined(listenersByWorker))
    const notReady = async (): Promise<string | undefined> =>
      (await onAll(workers, (worker) => worker.notReady())).find(Boolean)
    await earlyProbes.close()
    metrics = await startNodeMetrics({ ...options, collect, notReady, folder })
    const close = async (deadlineMs: number): Promise<void> => {
      try {
        await onAll(workers, (worker) => worker.drain(deadlineMs))
      } finally {
        await stop()
      }
    }
    return { layout, workers, listenersByWorker, metrics, failure, report: () => report(workers), close, stop }
  } catch (error) {
    await stop().catch((stopError: unknown) => logger.log('error', 'cannot clean up after a failed start', stopError))
    // Report the first failure, which caused the others: a dead thread, for example, also fails the calls to it.
    throw await Promise.race([failure, error])
  }
}

/** An empty page of metrics would tell Prometheus that the node is up. */
function refuseScrape(): never {
  throw new Error('the node is still opening its data')
}

function createWorkers(
  options: WorkerOptions,
  { layout, diskMemory }: Pick<WorkerSetup, 'layout' | 'diskMemory'>,
  modules: readonly ComponentModule[],
): WorkerControl[] {
  const workerCount = layout.shardsByWorker.length
  const sharesByModule = modules.map((module) => module.share?.(workerCount))
  const clientCounters = newClientCounters()
  const bytesDone: number[] = []
  const bytesTotal: number[] = []
  return layout.shardsByWorker.map((_, index) => {
    const shares = sharesByModule.map((byWorker) => byWorker?.[index])
    const setup = { index, layout, diskMemory, clientCounters, shares: shares.map((share) => share?.data) }
    if (workerCount === 1) return new LocalWorker(options, setup, modules)
    const recovering = (done: number, total: number): void => {
      bytesDone[index] = done
      bytesTotal[index] = total
      options.recovering(sum(bytesDone), sum(bytesTotal))
    }
    const transfer = shares.flatMap((share) => share?.transfer ?? [])
    return spawnWorker({ ...options, recovering }, setup, transfer)
  })
}

/** Runs a step on all workers. It waits for all of them even if one fails, so that no phase overlaps the next. */
async function onAll<Result>(
  workers: readonly WorkerControl[],
  run: (worker: WorkerControl) => Promise<Result>,
): Promise<Result[]> {
  const results = workers.map(run)
  await Promise.allSettled(results)
  return Promise.all(results)
}

async function report(workers: readonly WorkerControl[]): Promise<WorkerReport> {
  const reports = await onAll(workers, (worker) => worker.report())
  return { keysLive: sum(reports.map((one) => one.keysLive)), connections: sum(reports.map((one) => one.connections)) }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}
