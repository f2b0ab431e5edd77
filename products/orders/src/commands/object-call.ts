/** Runs the command objects of one call on the executor. encoded/run.ts does the same for protobuf. */

import { OrbitError } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import type { Transaction } from '@orbitkv/store'
import type { Ack, Command, Result } from '../types.ts'
import { ObjectBatch } from './commands.ts'
import type { Executor } from './executor.ts'
import type { ArchivedRows, CommandCall } from './late-fills.ts'

/** `settle` runs in the transaction of an atomic call. */
export function objectCall(
  executor: Executor,
  commands: readonly Command[],
  isAtomic = false,
  settle?: (tx: Transaction, acks: readonly Ack[]) => unknown,
): CommandCall<Result[]> {
  return {
    isAtomic,
    run(archived) {
      // Each command is settled in a transaction of its own, so that one refusal does not fail the others.
      if (executor.settles && !isAtomic) return commands.map((one, index) => runAlone(executor, one, index, archived))
      const batch = new ObjectBatch(commands)
      const alongside = settle && ((tx: Transaction) => settle(tx, batch.results as Ack[]))
      executor.run(batch, { atomic: isAtomic, alongside, archived })
      return batch.results
    },
    part: (indexes) =>
      objectCall(
        executor,
        indexes.map((index) => commands[index]!),
      ),
    merge(results, indexes, part) {
      for (const [at, index] of indexes.entries())
        results[index] = part instanceof OrbitError ? { error: toPlainError(part) } : part[at]!
      return results
    },
  }
}

function runAlone(executor: Executor, command: Command, index: number, archived: ArchivedRows): Result {
  const batch = new ObjectBatch([command])
  archived.firstIndex = index
  try {
    executor.run(batch, { archived })
    return batch.results[0]!
  } catch (error) {
    if (error instanceof OrbitError) return { error: toPlainError(error) }
    throw error
  }
}
