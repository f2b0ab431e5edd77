/**
 * Why the server runs no commands of a kind just now, whoever sends them: what it may hold is full, or writes are to have replicas, of
 * which there are none.
 */

import type { Command } from './command.ts'
import type { MemoryLimit } from './memory-limit.ts'

export const outOfMemory = "OOM command not allowed when used memory > 'maxmemory'."
export const noReplicas = 'NOREPLICAS Not enough good replicas to write.'

export class Conditions {
  /** `min-replicas-to-write`. */
  replicasMin = 0
  readonly #memory: MemoryLimit

  constructor(memory: MemoryLimit) {
    this.#memory = memory
  }

  /** While it is false nothing is refused. */
  get isOn(): boolean {
    return this.#memory.bytesMax > 0 || this.replicasMin > 0
  }

  /** Why a command cannot run now; undefined where it can. */
  refusal({ flags, isWrite }: Pick<Command, 'flags' | 'isWrite'>): string | undefined {
    if (flags.includes('denyoom') && this.#memory.isExceeded) return outOfMemory
    return isWrite && this.replicasMin > 0 ? noReplicas : undefined
  }
}
