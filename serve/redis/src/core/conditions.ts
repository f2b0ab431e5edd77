/**
 * Server-wide conditions that reject commands from every client: `maxmemory` is exceeded, or `min-replicas-to-write`
 * requires replicas and there are none.
 */

import type { Command } from './command.ts'
import type { MemoryLimit } from './memory-limit.ts'

export const outOfMemory = "OOM command not allowed when used memory > 'maxmemory'."
export const noReplicas = 'NOREPLICAS Not enough good replicas to write.'

export class Conditions {
  /** The value of the `min-replicas-to-write` setting. */
  replicasMin = 0
  /** See `ShardRole.lacksCopies`. */
  readonly #lacksCopies: boolean
  readonly #memory: MemoryLimit

  constructor(memory: MemoryLimit, lacksCopies = false) {
    this.#memory = memory
    this.#lacksCopies = lacksCopies
  }

  get refusesWrites(): boolean {
    return this.replicasMin > 0 || this.#lacksCopies
  }

  /** A fast check: while this is false, `refusal` rejects nothing. */
  get isOn(): boolean {
    return this.#memory.bytesMax > 0 || this.refusesWrites
  }

  /** Returns the error reply if the command cannot run now, otherwise undefined. */
  refusal({ flags, isWrite }: Pick<Command, 'flags' | 'isWrite'>): string | undefined {
    if (flags.includes('denyoom') && this.#memory.isExceeded) return outOfMemory
    return isWrite && this.refusesWrites ? noReplicas : undefined
  }
}
