/**
 * The component that tells operators what is wrong with this node, through the log, the readiness probe and
 * `orbit_node_problem`. The console reads the same problems with `nodeProblems`.
 *
 * A cluster node judges itself and logs its verdict (`NodeCondition`), so only the quota is added for it here. A single
 * server applies the same rule to its disk, `diskProblem`, without peers to compare with.
 */

import { OrbitError, second } from '@orbitkv/base'
import type { Family } from '@orbitkv/metrics'
import { type Clock, diskProblem, type Timer } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import type { Component, WorkerContext } from '../component.ts'
import { httpExtensions } from '../http-extensions.ts'
import type { Logger } from '../log.ts'
import { CrashRecord, crashLoopText } from './crash-record.ts'
import { diskMetrics } from './disk-metrics.ts'

export interface Problem {
  readonly kind: string
  readonly text: string
}

/** The problems that one worker finds. Their texts are fixed, so that another worker can name them from the metric. */
const texts = {
  'disk-failed': 'a write to its disk failed, and it refuses writes until it is restarted',
  'disk-full': 'its disk is full',
  damaged: 'a store is damaged; run orbit verify',
  'crash-loop': crashLoopText,
  quota: 'a store has used up its quota; delete keys or raise persistence.mmap.file_size_gb',
}

type Kind = keyof typeof texts

interface StoreState {
  readonly status: Store['health']['status']
  readonly isDiskFull: boolean
  readonly quotaUsed: number
}

const problemMetric = 'orbit_node_problem'
const checkMs = 1 * second
/** A store refuses a write that would exceed its quota, so it never quite reaches it. */
const quotaUsedMax = 0.95

export async function start(worker: WorkerContext): Promise<Component> {
  const { config, clock, disk, diskMonitor, host, index, layout, logger } = worker
  const isCluster = layout.kind === 'cluster'
  const countsCrashes = !isCluster && index === 0 && config.get('persistence.backend') !== 'memory'
  const crashes = countsCrashes
    ? await CrashRecord.open(disk, config.get('persistence.mmap.data_dir'), clock)
    : undefined
  const kinds: readonly Kind[] = isCluster ? ['quota'] : (Object.keys(texts) as Kind[])
  const found = (stores: readonly StoreState[]): Problem[] => {
    const has: Record<Kind, boolean> = {
      'disk-failed': stores.some(({ status }) => status === 'failed'),
      'disk-full': stores.some(({ isDiskFull }) => isDiskFull),
      damaged: stores.some(({ status }) => status === 'damaged'),
      'crash-loop': crashes?.isLooping === true,
      quota: stores.some(({ quotaUsed }) => quotaUsed >= quotaUsedMax),
    }
    return kinds.filter((kind) => has[kind]).map((kind) => ({ kind, text: texts[kind] }))
  }
  const storeStates = (): StoreState[] => host.shards.map(({ store }) => stateOf(store))
  const logging = logProblems({ clock, logger }, () => found(storeStates()))
  worker.onStop(() => logging.cancel())
  worker.shared(httpExtensions).readinessChecks.push(() => {
    const problem = ownDiskProblem(worker)
    return problem?.kind === 'disk-hung' ? problem.text : undefined
  })
  return {
    drain: async () => crashes?.remove(),
    metrics() {
      const stores = storeStates()
      const problems = [...found(stores), ownDiskProblem(worker) ?? []].flat()
      return [
        problemFamily(isCluster ? kinds : [...kinds, 'disk-hung', 'disk-slow'], problems),
        ...diskMetrics(diskMonitor.progress(), Math.max(0, ...stores.map(({ quotaUsed }) => quotaUsed))),
      ]
    },
  }
}

export function problemFamily(kinds: readonly string[], problems: readonly Problem[]): Family {
  return {
    name: problemMetric,
    type: 'gauge',
    help: 'Whether this node has a problem of this kind.',
    isOfAll: true,
    samples: kinds.map((kind) => ({ labels: { kind }, value: Number(problems.some((one) => one.kind === kind)) })),
  }
}

/** The problems of all workers, given the node's merged metrics and, in a cluster, its verdict. */
export function nodeProblems(
  worker: WorkerContext,
  families: readonly Family[],
  verdict: readonly Problem[],
): Problem[] {
  const problems = [...verdict, ownDiskProblem(worker) ?? []].flat()
  const samples = families.find(({ name }) => name === problemMetric)?.samples ?? []
  for (const [kind, text] of Object.entries(texts)) {
    const isRaised = samples.some(({ labels, value }) => labels?.kind === kind && value > 0)
    if (isRaised && !problems.some((known) => known.kind === kind)) problems.push({ kind, text })
  }
  return problems
}

/** Logs each kind of problem when it begins and ends. A failure has no end, because its store goes on refusing writes. */
export function logProblems({ clock, logger }: { clock: Clock; logger: Logger }, find: () => Problem[]): Timer {
  let before: string[] = []
  let timer: Timer
  const check = (): void => {
    const problems = find()
    const kinds = problems.map(({ kind }) => kind)
    for (const { kind, text } of problems)
      if (!before.includes(kind)) logger.tell('warn', 'this server has a problem', { kind, problem: text })
    for (const kind of before)
      if (!kinds.includes(kind) && kind !== 'disk-failed') logger.tell('info', 'the problem has ended', { kind })
    before = kinds
    timer = clock.after(checkMs, check)
  }
  check()
  return { cancel: () => timer.cancel() }
}

function ownDiskProblem({ layout, diskMonitor }: WorkerContext): Problem | undefined {
  return layout.kind === 'cluster' ? undefined : diskProblem(diskMonitor.progress())
}

function stateOf(store: Store): StoreState {
  const { status } = store.health
  try {
    const { diskFull, quotaUsed } = store.stats().details
    return { status, isDiskFull: diskFull === true, quotaUsed: Number(quotaUsed) }
  } catch (error) {
    // A table reads its size from the disk, which may have failed. The store still serves what it can.
    if (!(error instanceof OrbitError)) throw error
    return { status, isDiskFull: false, quotaUsed: 0 }
  }
}
