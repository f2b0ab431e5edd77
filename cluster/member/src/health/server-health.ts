/**
 * The verdict of a single server. It has a node's kinds of problem and its rules for stores and disks (node-health.ts), but
 * no peers to compare with. This file is an entry point, so that a single server need not load the rest of the cluster.
 */

import { allPutBack, type DiskMonitor, diskProblem, lostWhileOpen } from '@orbitkv/runtime'
import type { ShardHost } from '@orbitkv/shard'
import {
  type NodeProblem,
  onlyIn,
  packVerdict,
  restartFindings,
  spaceFindings,
  storeFindings,
  unpackVerdict,
} from './problems.ts'

export { type NodeProblem, onlyIn, problemKinds, spaceOf } from './problems.ts'

/** What the log, the probes, the console and the metrics ask about a node or a single server. */
export interface Health {
  /** The problems of all workers. */
  readonly problems: readonly NodeProblem[]
  /** Why it should get no traffic. Undefined while it is ready. */
  notReady(): string | undefined
}

export interface ServerHealthOptions {
  readonly host: ShardHost
  readonly diskMonitor: DiskMonitor
  /** One cell for each worker, in which it publishes its findings. */
  readonly verdicts: Int32Array
  readonly worker: number
  /** Finds a crash loop, for the worker that counts the crashes. */
  readonly isCrashing: () => boolean
  readonly crashLoopText: string
  /** Why the server would fail after a restart. Every worker finds that by itself. */
  readonly restartProblem?: () => string | undefined
}

export class ServerHealth implements Health {
  readonly #options: ServerHealthOptions
  /** The problems that a cell can name. */
  readonly #published: readonly NodeProblem[]

  constructor(options: ServerHealthOptions) {
    this.#options = options
    this.#published = [
      ...Object.values(storeFindings),
      { kind: 'crash-loop' as const, text: options.crashLoopText },
    ].map(({ kind, text }) => ({ kind, text }))
  }

  /** Finds and publishes this worker's own problems. */
  check(): NodeProblem[] {
    const { host, verdicts, worker, isCrashing } = this.#options
    const stores = host.shards.map(({ store }) => store)
    const found = [
      ...stores.flatMap(({ health: { status } }) => (status === 'ok' ? [] : storeFindings[status])),
      ...spaceFindings(stores),
      ...this.#published.filter(({ kind }) => kind === 'crash-loop' && isCrashing()),
    ]
    verdicts[worker] = packVerdict('sound', found)
    const restart = restartFindings(this.#options.restartProblem?.()).map(({ kind, text }) => ({ kind, text }))
    // A restart must not be advised for one store while another could not save its files, or is still saving them.
    const losses = stores.map(({ health }) => health.reason).filter((reason) => reason.includes(lostWhileOpen))
    const loss = losses.find((reason) => !reason.includes(allPutBack)) ?? losses[0]
    const named = this.#namedBy(verdicts[worker])
    return [...named.map((one) => (one.kind === 'disk-failed' && loss ? { ...one, text: loss } : one)), ...restart]
  }

  get problems(): NodeProblem[] {
    const { verdicts, diskMonitor } = this.#options
    const own = this.check()
    const ofDisk = [diskProblem(diskMonitor.progress()) ?? []].flat()
    const ofOthers = onlyIn(this.#namedBy(verdicts.reduce((all, cell) => all | cell)), own)
    return [...ofDisk, ...onlyIn([...own, ...ofOthers], ofDisk)]
  }

  notReady(): string | undefined {
    const { host, diskMonitor } = this.#options
    const shard = host.shards.find(({ store }) => store.health.status !== 'ok')
    if (shard !== undefined)
      return `shard ${shard.id} ${shard.store.health.status === 'failed' ? 'cannot write' : 'is damaged'}`
    const problem = diskProblem(diskMonitor.progress())
    return problem?.kind === 'disk-hung' ? problem.text : undefined
  }

  #namedBy(cell: number): NodeProblem[] {
    const { kinds } = unpackVerdict(cell)
    return this.#published.filter(({ kind }) => kinds.includes(kind))
  }
}
