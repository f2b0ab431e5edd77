/** Collects the commands that are submitted individually during one event loop turn into one batch per shard. */

import { fromPlainError, Job, type PlainError } from '@orbitkv/routing'
import { type Ack, type Command, limits, type Result } from './types.ts'

interface Waiting {
  readonly command: Command
  readonly job: Job | undefined
  /** The error of an earlier batch, which may have run the command. */
  doubt: PlainError | undefined
  readonly resolve: (ack: Ack) => void
  readonly reject: (error: unknown) => void
}

/** Whether running the command twice does no harm. */
export const isRepeatable = (command: Command): boolean =>
  command.type === 'place' ||
  command.type === 'trade' ||
  ((command.type === 'fill' || command.type === 'reduce') && command.reportId !== undefined)

type Execute = (commands: Command[], job: Job | undefined) => Promise<Result[]>

const mayStart = ({ job }: Waiting): boolean => job?.mayStart !== false

/** The job of a batch. The router stops it once any of its commands may not start. */
class BatchJob extends Job {
  readonly #calls: readonly Waiting[]

  constructor(calls: readonly Waiting[]) {
    super()
    this.#calls = calls
  }

  override get mayStart(): boolean {
    return this.#calls.every(mayStart)
  }

  override noteWait(): void {
    for (const { job } of this.#calls) job?.noteWait()
  }
}

export class CallBatcher {
  readonly #execute: Execute
  readonly #endOfTurn: () => Promise<void>
  readonly #byShard = new Map<number, Waiting[]>()

  constructor(execute: Execute, endOfTurn: () => Promise<void>) {
    this.#execute = execute
    this.#endOfTurn = endOfTurn
  }

  add(shard: number, command: Command, job?: Job): Promise<Ack> {
    if (this.#byShard.size === 0) void this.#endOfTurn().then(() => this.flush())
    const calls = this.#byShard.get(shard) ?? []
    this.#byShard.set(shard, calls)
    const ack = new Promise<Ack>((resolve, reject) => calls.push({ command, job, doubt: undefined, resolve, reject }))
    if (calls.length === limits.batchCommandsMax) this.flush()
    return ack
  }

  /** Sends the queued commands. `Orders` calls this before any other request, so that calls take effect in order. */
  flush(): void {
    if (this.#byShard.size === 0) return
    const batches = [...this.#byShard.values()]
    this.#byShard.clear()
    for (const calls of batches) void this.#send(calls)
  }

  async #send(calls: readonly Waiting[]): Promise<void> {
    try {
      const job = calls.some((call) => call.job !== undefined) ? new BatchJob(calls) : undefined
      const results = await this.#execute(
        calls.map(({ command }) => command),
        job,
      )
      // The router retries a batch after a failover only if all its commands are idempotent. Otherwise the idempotent
      // ones are retried here. So are the commands of a batch that was stopped because of another caller.
      const wasRepeatable = calls.every(({ command }) => isRepeatable(command))
      const wasStopped = job?.mayStart === false
      const again: Waiting[] = []
      for (const [index, call] of calls.entries()) {
        const result = results[index]!
        if (result.error === undefined) {
          call.resolve(result)
          continue
        }
        const { code } = result.error
        const wasNotRun = code === 'routing.unavailable'
        const isInDoubt = code === 'routing.outcome_unknown' ? !wasRepeatable : code === 'routing.timeout' && wasStopped
        if (mayStart(call) && (wasNotRun ? wasStopped : isInDoubt && isRepeatable(call.command))) {
          if (isInDoubt) call.doubt = result.error
          again.push(call)
        } else call.reject(fromPlainError((wasNotRun && call.doubt) || result.error))
      }
      if (again.length > 0) await this.#send(again)
    } catch (error) {
      for (const { reject } of calls) reject(error)
    }
  }
}
