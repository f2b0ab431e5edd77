/**
 * The clients of this worker that wait for keys of several shards. All waiters of a key share one long poll of its shard.
 * When the key changes, they try it in arrival order until it is empty, so an idle waiter costs nothing. A poll takes no
 * element, and can therefore be repeated after any change of leader.
 */

import type { Placement } from './placement.ts'
import { slotOfText } from './routed-keys.ts'
import { type Await, type KeyState, serviceName } from './shard-messages.ts'

/** Tries to serve a client from a key, whose state is unknown after a failed poll. Resolves to whether the key is now empty. */
export type Serve = (state: KeyState | undefined) => Promise<boolean>

interface Queue {
  /** The key's revision when each waiter last tried it. */
  readonly seen: Map<Serve, number>
  /** Ends a poll that waits for a change of an existing key, which a new waiter may not have seen yet. */
  interrupt: (() => void) | undefined
}

export class KeyWaits {
  readonly #placement: Placement
  readonly #queues = new Map<string, Queue>()

  constructor(placement: Placement) {
    this.#placement = placement
  }

  /** Returns the function that ends the wait. With `needsKey`, an absent key is news to the waiter too. */
  add(database: number, key: string, needsKey: boolean, serve: Serve): () => void {
    const name = String.fromCharCode(database) + key
    const queue = this.#queues.get(name) ?? { seen: new Map(), interrupt: undefined }
    queue.seen.set(serve, needsKey ? -1 : 0)
    queue.interrupt?.()
    if (!this.#queues.has(name)) void this.#watch(name, queue)
    return () => queue.seen.delete(serve)
  }

  async #watch(name: string, queue: Queue): Promise<void> {
    const { seen } = queue
    this.#queues.set(name, queue)
    while (seen.size > 0) {
      const state = await this.#poll(name, queue)
      if (state === 'interrupted') continue
      const due = [...seen.keys()].filter((serve) => seen.get(serve) !== state?.revision)
      const tryKey = (serve: Serve): Promise<boolean> => {
        if (seen.has(serve)) seen.set(serve, state?.revision ?? 0)
        return serve(state)
      }
      // Every reader of a stream may get the same entry, and every waiter the same failure.
      if (state === undefined || state.type === 'stream') await Promise.all(due.map(tryKey))
      else for (const serve of due) if (await tryKey(serve)) break
    }
    this.#queues.delete(name)
  }

  #poll(name: string, queue: Queue): Promise<KeyState | undefined | 'interrupted'> {
    const { router } = this.#placement
    const key = name.slice(1)
    const [first, ...others] = new Set(queue.seen.values())
    const seen = others.length === 0 ? first : -1
    const waiter = `${this.#placement.map().self} ${name}`
    const request: Await = {
      kind: 'await',
      waiter,
      database: name.charCodeAt(0),
      keys: [key],
      seen,
    }
    return new Promise((resolve) => {
      queue.interrupt = seen > 0 ? () => resolve('interrupted') : undefined
      router.callSlot<KeyState | undefined>(slotOfText(key), serviceName, request, { idempotent: true }).then(
        ({ value }) => resolve(value),
        () => resolve(undefined),
      )
    })
  }
}
