/**
 * Lanes to whole servers for publish and subscribe. On a shared lane, two servers' replies could each wait behind the other's.
 * A server that has once been late is not waited for until it replies again, so it does not slow down the others.
 */

import type { Clock } from '@orbitkv/runtime'
import { Gather } from './gather.ts'
import { discardReply, type Lane, laneBytesMax } from './lane.ts'
import type { Lanes } from './lanes.ts'
import type { Words } from './shard-messages.ts'

/** How long a server is waited for. */
export const relayMsMax = 500
/** Publishers wait for a lane with more unsent bytes. If its server is silent, the lane is closed and those bytes are lost. */
export const backlogBytesMax = 16 * laneBytesMax

/** Each server's reply, which is undefined if its lane has failed. */
export type Replies = Map<number, Promise<Uint8Array | undefined>>

export class Relays {
  readonly late = new Set<number>()
  readonly #open = new Map<number, Lane>()
  readonly #lanes: Lanes
  readonly #clock: Clock
  readonly #greeting: () => Words[]

  /** `greeting` returns the first commands of a new lane. */
  constructor(lanes: Lanes, clock: Clock, greeting: () => Words[] = () => []) {
    this.#lanes = lanes
    this.#clock = clock
    this.#greeting = greeting
  }

  /** `mark` goes ahead of the command, and its reply is dropped. */
  send(servers: readonly number[], words: Words, mark?: Words): Replies {
    return new Map(this.#lanes.isClosed ? [] : servers.map((server) => [server, this.#ask(server, words, mark)]))
  }

  /** Resolves once each server has replied, failed or is late. */
  async taken(replies: Replies): Promise<void> {
    const missing = new Set([...replies.keys()].filter((server) => !this.late.has(server)))
    const all = Promise.all([...missing].map((server) => replies.get(server)!.then(() => missing.delete(server))))
    const timeout = Promise.withResolvers<void>()
    const timer = this.#clock.after(relayMsMax, timeout.resolve)
    await Promise.race([all, timeout.promise])
    timer.cancel()
    for (const server of missing) this.late.add(server)
  }

  #ask(server: number, words: Words, mark?: Words): Promise<Uint8Array | undefined> {
    let lane = this.#open.get(server)
    if (lane !== undefined && !this.#lanes.backlog.admits(lane, backlogBytesMax)) lane.close()
    if (lane === undefined || lane.isClosed) {
      lane = this.#lanes.dedicated(server)
      this.#open.set(server, lane)
      for (const first of this.#greeting()) lane.sendWords(first, discardReply)
    }
    if (mark !== undefined) lane.sendWords(mark, discardReply)
    return new Promise((resolve) => {
      const feed = (reply: Uint8Array): void => {
        this.late.delete(server)
        resolve(reply)
      }
      lane.sendWords(words, new Gather(1, { feed, fail: () => resolve(undefined) }, ([reply]) => reply).part(0))
    })
  }
}
