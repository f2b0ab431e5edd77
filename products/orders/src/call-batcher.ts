/** Collects the commands that are submitted individually during one event loop turn into one batch per shard. */

import { fromPlainError } from '@orbitkv/routing'
import { reportValueOf } from './commands/fields.ts'
import { type Ack, type Command, limits, type Result } from './types.ts'

interface Waiting {
  readonly command: Command
  readonly resolve: (ack: Ack) => void
  readonly reject: (error: unknown) => void
}

/** Whether running the command twice does no harm. */
export const isRepeatable = (command: Command): boolean =>
  command.type === 'place' ||
  command.type === 'trade' ||
  ((command.type === 'fill' || command.type === 'reduce') && reportValueOf(command, 'reportId') !== undefined)

export class CallBatcher {
  readonly #execute: (commands: Command[]) => Promise<Result[]>
  readonly #endOfTurn: () => Promise<void>
  readonly #byShard = new Map<number, Waiting[]>()

  constructor(execute: (commands: Command[]) => Promise<Result[]>, endOfTurn: () => Promise<void>) {
    this.#execute = execute
    this.#endOfTurn = endOfTurn
  }

  add(shard: number, command: Command): Promise<Ack> {
    if (this.#byShard.size === 0) void this.#endOfTurn().then(() => this.flush())
    const calls = this.#byShard.get(shard) ?? []
    this.#byShard.set(shard, calls)
    const ack = new Promise<Ack>((resolve, reject) => calls.push({ command, resolve, reject }))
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
      const results = await this.#execute(calls.map(({ command }) => command))
      // The router retries a batch after a failover only if all its commands are idempotent. Otherwise the idempotent
      // ones are retried here.
      const wasRepeatable = calls.every(({ command }) => isRepeatable(command))
      const again: Waiting[] = []
      for (const [index, call] of calls.entries()) {
        const result = results[index]!
        if (result.error === undefined) call.resolve(result)
        else if (result.error.code === 'routing.outcome_unknown' && !wasRepeatable && isRepeatable(call.command))
          again.push(call)
        else call.reject(fromPlainError(result.error))
      }
      if (again.length > 0) await this.#send(again)
    } catch (error) {
      for (const { reject } of calls) reject(error)
    }
  }
}
