/**
 * Orders a client's writes that take several requests: merges, and writes to keyspaces with indexes. Those of one key run
 * one at a time, in the order of their calls, so that they neither conflict with each other nor overtake each other.
 */

import { raceAbort } from '@orbitkv/base'
import { awaited, portableClock as clock } from '@orbitkv/runtime/portable'
import { decodeBytes, type Operation, toLatin1 } from './encoding.ts'

export class KeyTurns {
  /** For each key, the end of its last write. These promises never reject. */
  readonly #ends = new Map<string, Promise<unknown>>()

  /** Starts `write` once the earlier writes of its keys have ended, or after `waitMsMax`. */
  run<Result>(
    keys: readonly Pick<Operation, 'keyspace' | 'key'>[],
    write: () => Promise<Result>,
    signal: AbortSignal | null | undefined,
    waitMsMax?: number,
  ): Promise<Result> {
    const names = keys.map(({ keyspace, key }) => JSON.stringify([keyspace?.name, toLatin1(decodeBytes(key))]))
    const earlier = names.flatMap((name) => this.#ends.get(name) ?? [])
    const turn = endOf(earlier, waitMsMax)
    const abort = (): void => signal?.throwIfAborted()
    const written = turn === undefined ? write() : raceAbort(turn, signal ?? undefined, abort).then(write)
    const forget = (): void => {
      for (const name of names) if (this.#ends.get(name) === end) this.#ends.delete(name)
    }
    // A write that is aborted while it waits must not let the next one start early.
    const end: Promise<void> = written.then(forget, () => turn?.then(forget) ?? forget())
    for (const name of names) this.#ends.set(name, end)
    return written
  }

  /** Resolves once the present writes have ended, or after `waitMsMax`. Returns undefined if there are none. */
  drain(waitMsMax: number): Promise<void> | undefined {
    return endOf([...this.#ends.values()], waitMsMax)
  }
}

function endOf(writes: readonly Promise<unknown>[], waitMsMax: number | undefined): Promise<void> | undefined {
  if (writes.length === 0) return undefined
  return new Promise((resolve) => {
    const timer = waitMsMax === undefined ? undefined : clock.after(waitMsMax, resolve, awaited)
    void Promise.all(writes).then(() => {
      timer?.cancel()
      resolve()
    })
  })
}
