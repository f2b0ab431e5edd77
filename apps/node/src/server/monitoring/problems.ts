/**
 * The component that tells operators what is wrong with this node, through the log and `orbit_node_problem`. The verdict is
 * the cluster node's own, or else that of a `ServerHealth`. The probes and the console read it with `healthOf`.
 */

import { second } from '@orbitkv/base'
import { type Health, type NodeProblem, onlyIn, problemKinds, ServerHealth, spaceOf } from '@orbitkv/cluster/health'
import { type Family, nodeGauge } from '@orbitkv/metrics'
import { type Clock, every, lostWhileOpen, type Timer, unreadableBlocks } from '@orbitkv/runtime'
import { clusterOf } from '../cluster/handle.ts'
import type { Component, WorkerContext, WorkerShare } from '../component.ts'
import type { Logger } from '../log.ts'
import { restartTest } from '../verdict/watch.ts'
import { CrashRecord, crashLoopText } from './crash-record.ts'
import { diskMetrics } from './disk-metrics.ts'

const checkMs = 1 * second

export function share(workerCount: number): WorkerShare<SharedArrayBuffer>[] {
  const data = new SharedArrayBuffer(workerCount * Int32Array.BYTES_PER_ELEMENT)
  return Array.from({ length: workerCount }, () => ({ data }))
}

function healthHandle(): { health?: Health } {
  return {}
}

/** Undefined until this component has started. */
export function healthOf(worker: WorkerContext): Health | undefined {
  return worker.shared(healthHandle).health
}

export async function start(worker: WorkerContext, memory: SharedArrayBuffer): Promise<Component> {
  const { config, clock, disk, diskMonitor, host, index } = worker
  const node = clusterOf(worker)
  const countsCrashes = node === undefined && index === 0 && config.get('persistence.backend') !== 'memory'
  let crashes: CrashRecord | undefined
  const health = node?.health ?? startServerHealth(worker, new Int32Array(memory), () => crashes?.isLooping === true)
  worker.shared(healthHandle).health = health
  let lastUnreadable = ''
  const watching = every(clock, checkMs, () => {
    const { last } = unreadableBlocks
    if (last !== lastUnreadable) worker.logger.tell('warn', 'the disk cannot read a block', { at: last })
    lastUnreadable = last
  })
  worker.onStop(() => watching.cancel())
  return {
    async joined() {
      // A start that is refused is no crash.
      if (countsCrashes) crashes = await CrashRecord.open(disk, config.get('persistence.mmap.data_dir'), clock)
    },
    drain: async () => crashes?.remove(),
    metrics() {
      const quotaUsed = Math.max(0, ...host.shards.map(({ store }) => spaceOf(store).quotaUsed))
      const problems = problemFamily(health.problems)
      const former = { ...problems, name: 'orbit_cluster_node_problem', help: 'The former name of orbit_node_problem.' }
      return [problems, ...(node === undefined ? [] : [former]), ...diskMetrics(diskMonitor.progress(), quotaUsed)]
    },
  }
}

function startServerHealth(worker: WorkerContext, verdicts: Int32Array, isCrashing: () => boolean): Health {
  const { host, diskMonitor, index } = worker
  const restartProblem = worker.shared(restartTest)
  const health = new ServerHealth({
    host,
    diskMonitor,
    verdicts,
    worker: index,
    isCrashing,
    crashLoopText,
    restartProblem,
  })
  const logging = logProblems(worker, () => health.check())
  worker.onStop(() => logging.cancel())
  return health
}

function problemFamily(problems: readonly NodeProblem[]): Family {
  const has = (kind: string): boolean => problems.some((problem) => problem.kind === kind)
  return nodeGauge(
    'orbit_node_problem',
    'Whether this node has a problem of this kind.',
    problemKinds.map((kind) => ({ labels: { kind }, value: Number(has(kind)) })),
  )
}

/** Logs each kind of problem when it begins and ends. A failure has no end, because its store goes on refusing writes. */
export function logProblems({ clock, logger }: { clock: Clock; logger: Logger }, find: () => NodeProblem[]): Timer {
  let before: NodeProblem[] = []
  const check = (): void => {
    const problems = find()
    // The text about a lost file gains its remedy once the store has tried to put the file back, and that about a
    // restart gains each further cause.
    const isNews = (problem: NodeProblem): boolean =>
      !before.some(
        ({ kind, text }) =>
          kind === problem.kind &&
          (text === problem.text || (kind !== 'cannot-restart' && !problem.text.includes(lostWhileOpen))),
      )
    for (const { kind, text } of problems.filter(isNews))
      logger.tell('warn', 'this server has a problem', { kind, problem: text })
    for (const { kind } of onlyIn(before, problems))
      if (kind !== 'disk-failed') logger.tell('info', 'the problem has ended', { kind })
    before = problems
  }
  check()
  return every(clock, checkMs, check)
}
