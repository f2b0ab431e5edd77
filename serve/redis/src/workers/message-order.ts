/**
 * Gives all subscribers one order of messages. Servers take turns, which the first server grants. In its turn, a server sends
 * its queued messages to every server, itself included. No message passes through the granting server, so its failure can
 * disturb the order, but loses and repeats nothing.
 */

import { isOn } from '../config.ts'
import type { Session } from '../core/session.ts'
import { laneBytesMax } from './lane.ts'
import { laneCommand } from './lane-command.ts'
import type { Lanes, LanesOptions } from './lanes.ts'
import { backlogBytesMax, Relays, type Replies, relayMsMax } from './relays.ts'
import type { Words } from './shard-messages.ts'

const messageOverheadBytes = 64

export class MessageOrder {
  readonly #options: LanesOptions
  readonly #messages: Relays
  readonly #turns: Relays
  readonly #queue: {
    readonly words: Words
    readonly mark: Words | undefined
    readonly done: (replies: Replies) => void
  }[] = []
  readonly #turnEnds = new WeakMap<Session, () => void>()
  #queuedBytes = 0
  #isSending = false
  #lastTurn = Promise.resolve()

  constructor(options: LanesOptions, lanes: Lanes) {
    this.#options = options
    this.#messages = new Relays(lanes, options.clock)
    this.#turns = new Relays(lanes, options.clock)
  }

  get isOn(): boolean {
    return isOn(this.#options.limits, 'orderedEffects')
  }

  /** Whether publishers should wait for their replies before they send more. */
  get isFull(): boolean {
    return this.#queuedBytes > laneBytesMax
  }

  /** Resolves once every server has queued the message for its subscribers, or is late. */
  publish(words: Words, mark?: Words): Promise<Replies> {
    return new Promise((done) => {
      this.#queue.push({ words, mark, done })
      this.#queuedBytes += words[1].length + words[2].length + messageOverheadBytes
      if (this.#queuedBytes > backlogBytesMax / 2) void this.#flush()
      else if (!this.#isSending) void this.#sendInTurns()
    })
  }

  /** Resolves when the turn of a lane's server begins. A turn expires when that server would have stopped waiting. */
  grantTurn(lane: Session): Promise<void> {
    const earlier = this.#lastTurn
    const end = Promise.withResolvers<void>()
    const timer = this.#options.clock.after(2 * relayMsMax, end.resolve)
    this.#turnEnds.set(lane, end.resolve)
    this.#lastTurn = Promise.all([earlier, end.promise]).then(() => timer.cancel())
    return earlier
  }

  endTurn(lane: Session): void {
    this.#turnEnds.get(lane)?.()
  }

  async #sendInTurns(): Promise<void> {
    const { placement } = this.#options
    this.#isSending = true
    while (this.#queue.length > 0) {
      const first = placement.servers().find((server) => !this.#messages.late.has(server)) ?? placement.self
      this.#turns.late.clear()
      await this.#turns.taken(this.#turns.send([first], [laneCommand, 'TURN']))
      await this.#flush()
      this.#turns.send([first], [laneCommand, 'DONE'])
    }
    this.#isSending = false
  }

  async #flush(): Promise<void> {
    const servers = this.#options.placement.servers()
    const batch = this.#queue.splice(0)
    this.#queuedBytes = 0
    const replies = batch.map(({ words, mark }) => this.#messages.send(servers, words, mark))
    if (batch.length > 0) await this.#messages.taken(replies.at(-1)!)
    for (const [i, { done }] of batch.entries()) done(replies[i])
  }
}
