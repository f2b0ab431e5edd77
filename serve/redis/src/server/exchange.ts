/**
 * Handles a command's effects on other clients: messages for subscribers and elements for blocked clients.
 *
 * Invariant: these effects happen after the current command's reply is encoded and before any other command runs. Output for
 * different clients never interleaves, because one client's slice is closed before the next is begun.
 */

import type { Clock } from '@orbitkv/runtime'
import type { AckLevel } from '@orbitkv/store'
import type { RedisLimits } from '../config.ts'
import type { Client } from '../connection/client.ts'
import type { BlockingHost, End, Wait } from '../core/blocking.ts'
import type { Call } from '../core/command.ts'
import type { Held } from '../core/pauses.ts'
import type { Session } from '../core/session.ts'
import { leaderChangedText, unblockedText } from '../protocol/cluster-errors.ts'
import { OutputLimitReached, type Reply, type ReplyWriter } from '../protocol/reply.ts'
import { repeatsWait } from '../workers/blocked-commands.ts'
import type { Executor } from './executor.ts'

/** What the exchange needs from its server. */
export interface ExchangeHost {
  readonly clock: Clock
  readonly executor: Executor
  readonly call: Call
  readonly reply: ReplyWriter<Client>
  readonly limits: RedisLimits
  openTurn(): void
  /** Selects the client's shard and database, so that its commands can run. */
  enter(client: Client): void
  /**
   * Makes this client's replies of the current turn wait for the same commit as the running command's reply, if that
   * waits for one.
   */
  hold(client: Client, level: AckLevel): void
  /** Schedules a client to resume its commands. */
  runLater(client: Client): void
  abort(client: Client, error: unknown): void
}

export class Exchange implements BlockingHost {
  readonly clock: Clock
  readonly #host: ExchangeHost
  readonly later: (() => void)[] = []

  constructor(host: ExchangeHost) {
    this.#host = host
    this.clock = host.clock
  }

  get blockedClientsMax(): number {
    return this.#host.limits.blockedClientsMax
  }

  get isEmpty(): boolean {
    return this.later.length === 0
  }

  add(run: () => void): void {
    this.later.push(run)
  }

  /** Runs the queued work between two commands of a client. */
  run(client: Client): void {
    const { call, reply } = this.#host
    reply.end()
    const { arguments: args } = call
    this.runAdded()
    call.arguments = args
    call.databases.enter(call, client)
    reply.begin(client)
  }

  /** Runs the commands held by a pause (pauses.ts) and resumes their clients. Must not be called from a command. */
  resume(held: readonly Held[]): void {
    const { call, executor } = this.#host
    this.#host.openTurn()
    for (const { session, arguments: args } of held) {
      const client = session as Client
      if (client.isFinished) continue
      client.become('running')
      this.#encodeFor(client, () => {
        this.#host.enter(client)
        call.arguments = args
        executor.run(call)
      })
      this.runAdded()
      // The client may have blocked again, on a key or in another pause.
      if (!client.isBlocked) this.release(client)
    }
  }

  message(session: Session, encode: (reply: Reply) => void): void {
    const client = session as Client
    if (client.isClosed) return
    this.#host.hold(client, 'quorum')
    if (client.outputBytes > this.#host.limits.messageBytesMax) this.#host.abort(client, new OutputLimitReached())
    else this.#encodeFor(client, () => encode(this.#host.reply))
  }

  serve(wait: Wait, name: string): boolean | Promise<void> {
    const client = wait.session as Client
    const { call, executor } = this.#host
    const { mayWrite } = wait.command
    let served: boolean | Promise<void> = true
    this.#host.hold(client, mayWrite ? client.acknowledgement : 'quorum')
    if (mayWrite) client.recordWrite()
    this.#encodeFor(client, () => {
      call.databases.enter(call, client)
      call.arguments = wait.arguments
      served = executor.runServed(wait, call, name)
    })
    return served
  }

  end(wait: Wait, how: End, waitedMs: number): void {
    // A wait that has outlasted its shard is not forgotten when its connection closes.
    if ((wait.session as Client).isClosed) return
    const { call, reply } = this.#host
    this.#host.openTurn()
    this.#encodeFor(wait.session as Client, () => {
      if (how === 'timeout') wait.replyTimeout(call)
      else if (how === 'unblocked') reply.error(unblockedText)
      else if (!repeatsWait(wait, call, waitedMs)) reply.error(leaderChangedText)
    })
    wait.session.retry = undefined
    this.release(wait.session)
  }

  release(session: Session): void {
    const client = session as Client
    client.isChangingUsers = false
    client.become('stalled')
    this.#host.runLater(client)
  }

  /** Runs the queued work when no client's commands are running. */
  runAdded(): void {
    while (this.later.length > 0) for (const run of this.later.splice(0)) run()
  }

  #encodeFor(client: Client, encode: () => void): void {
    const { reply } = this.#host
    reply.begin(client)
    try {
      encode()
      reply.end()
    } catch (error) {
      reply.end()
      this.#host.abort(client, error)
    }
  }
}
