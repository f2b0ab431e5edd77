/**
 * Runs commands and transactions whose keys span shards from the connection's worker. They are sent to the shards' Redis
 * services through the router. The connection runs nothing else meanwhile.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { Intake, Job, type Reply, routingErrors } from '@orbitkv/routing'
import { hasRoomForTransactions, ticketFor } from '@orbitkv/transactions'
import { systemUser } from '../access/built-in-users.ts'
import { rehearsalMsMax } from '../config.ts'
import type { Client } from '../connection/client.ts'
import type { Sink } from '../connection/reply-slot.ts'
import type { ScriptRunner } from '../core/services.ts'
import type { LocalShard } from '../core/shard.ts'
import type { Transaction, Watched } from '../core/transaction.ts'
import { lockedText, unavailableReply, uncertainReply } from '../protocol/cluster-errors.ts'
import { storeErrorText } from '../protocol/store-errors.ts'
import { latin1 } from '../protocol/text.ts'
import type { Forwarder, ForwarderOptions, Request, Sender } from './forwarder.ts'
import { loadingByte, NotRun } from './lane.ts'
import { list } from './merge.ts'
import { commonShard } from './routed-keys.ts'
import { type ExecResult, type RedisRequest, serviceName, type Words, type Work, wordsOf } from './shard-messages.ts'

export interface CrossShardOptions extends ForwarderOptions {
  readonly forwarder: Forwarder
  readonly scripts: ScriptRunner
  /** Called after a reply has been passed to its sink. */
  readonly received: () => void
}

/** Fills the reply slot of a command that runs again, or whose connection closes. */
export const noReply: Uint8Array = new Uint8Array(0)
const retryMs = 25
const firstReportMs = 10
const reportEveryMs = 500
const notRunCodes = ['routing.unavailable', 'routing.too_few_copies', 'routing.overloaded', 'routing.no_such_service']

/** A reset abandons an MSET, but does not stop it, since a program may send a write and exit. See server/overtaking.ts. */
class WriteJob extends Job {
  readonly arrivedMs: number

  constructor(arrivedMs: number) {
    super()
    this.arrivedMs = arrivedMs
  }

  override get mayStart(): boolean {
    return true
  }
}

export class CrossShardRequests {
  readonly #options: CrossShardOptions
  readonly #intake: Intake

  constructor(options: CrossShardOptions) {
    this.#options = options
    this.#intake = new Intake(options.clock, { hasRoom: () => hasRoomForTransactions(options.placement.router) })
  }

  /** Whether scripts and transactions without keys go to the leader of the only shard, where they can reach every key. */
  get hasOneShard(): boolean {
    return this.#options.placement.slots.shards.length === 1
  }

  /**
   * The shard that can run the client's current command alone, if there is one. A session must learn the revision of every
   * shard that a script reaches, which a lane cannot tell it.
   */
  shardFor({ leavesShard, revisions }: Client, slots: readonly number[], hasScript: boolean): number | undefined {
    const needsRevisions = hasScript && revisions !== undefined && !this.hasOneShard
    return leavesShard || needsRevisions ? undefined : commonShard(this.#options.placement.slots, slots)
  }

  /** Returns what runs a forwarded request as a transaction after a split. The forwarder makes later commands wait for it. */
  divider(client: Client, run: (sender: Sender) => Promise<Uint8Array>): Request['divide'] {
    return (sink, sender) => this.answer(client, () => run(sender), sink)
  }

  /** Runs a transaction whose keys span shards. The shard that owns `slot` coordinates it. */
  async exec(
    client: Sender,
    slot: number,
    { commands }: Transaction,
    watched: Watched | undefined,
  ): Promise<Uint8Array> {
    const words = commands.map((queued) => wordsOf(queued.arguments))
    const { replies, refusal } = await this.#exec(client, slot, {
      ...this.#workOf(client, words),
      watched: [...(watched ?? [])],
    })
    if (refusal !== undefined) return errorReply(`EXECABORT Transaction discarded because of: ${refusal}`)
    return replies === undefined ? nullArray(client) : list(0x2a, replies)
  }

  /** Runs one command as a transaction, in which it does not block. Never rejects. */
  run(client: Sender, slot: number, words: Words): Promise<Uint8Array> {
    const done = this.#exec(client, slot, this.#workOf(client, [words]))
    return done.then(({ replies, refusal }) => replies?.[0] ?? errorReply(refusal!), failureReply)
  }

  #workOf({ database, protocol, user }: Sender, commands: Words[]): Work {
    const { requests } = this.#options
    const name = user.allowsAll && !requests.auditsDeletes ? undefined : user.name
    return {
      database,
      protocol,
      user: user === systemUser ? undefined : name,
      commands: commands.map((words) => this.#withSource(words)),
      watched: [],
    }
  }

  /** The coordinator may be on a worker that has not seen a script, so an EVALSHA becomes an EVAL. */
  #withSource(words: Words): Words {
    const [name, digest] = words
    const source = /^evalsha/i.test(name) ? this.#options.scripts.find(digest)?.source : undefined
    return source === undefined
      ? words
      : [name.replace(/sha/i, ''), latin1(source, 0, source.length), ...words.slice(2)]
  }

  /** A transaction that has waited for its turn still gets its whole time, so that its outcome is not left uncertain. */
  async #exec(client: Sender, slot: number, work: Work): Promise<ExecResult> {
    const { placement, limits, clock } = this.#options
    // The caller must outwait a rehearsal, and its last round and commit, or it would deny a write that follows.
    const mayRunLong = !placement.isCluster || work.commands.some(([name]) => /^eval/i.test(name))
    const runMs = mayRunLong ? 2 * rehearsalMsMax(limits) : 0
    const job = new WriteJob(clock.now())
    const isMset = work.commands.length === 1 && /^mset$/i.test(work.commands[0][0])
    if (isMset) client.onReset?.(() => job.abandon())
    const entered = this.#intake.enter({ job, timeoutMs: () => limits.clusterTimeoutMs + runMs })
    const { leave } = entered instanceof Promise ? await entered : entered
    if (entered instanceof Promise && job.isAbandoned) work.yieldsAfterMs = job.arrivedMs
    try {
      return await this.#send(client, slot, work, runMs, job)
    } finally {
      leave()
    }
  }

  /** A transaction that was aborted because a shard lost its leader is sent again, until the cluster timeout. */
  async #send(client: Sender, slot: number, work: Work, runMs: number, job: WriteJob): Promise<ExecResult> {
    const { placement, limits, clock } = this.#options
    const { router } = placement
    const options = { acknowledgement: client.acknowledgement, timeoutMs: limits.clusterTimeoutMs, runMs, job }
    const timeoutMs = options.timeoutMs + runMs
    const request = { kind: 'rehearse', work, ticket: ticketFor(router, job), arrivedMs: job.arrivedMs } as const
    for (const deadlineMs = clock.monotonic() + limits.clusterTimeoutMs; ; await clock.sleep(retryMs)) {
      try {
        const { value, revision } = await (client.shard === undefined
          ? router.callSlot<ExecResult>(slot, serviceName, { ...request, timeoutMs }, options)
          : this.#callLaneShard(client.shard, request, client))
        client.revisions?.set(router.slots.shardOfSlot(slot), revision)
        for (const [shard, its] of value.revisions ?? []) client.revisions?.set(shard, its)
        return value
      } catch (error) {
        const mayRetry = clock.monotonic() + retryMs < deadlineMs && !client.isClosed && !placement.isCutOff()
        if (!mayRetry || !hasCode(error, 'routing.unavailable')) throw error
      }
    }
  }

  /** A lane ends with its shard's leader, so its command must not follow the next one. The lane's opener sends it again. */
  async #callLaneShard(
    { id: shard, isStopped }: LocalShard,
    request: RedisRequest,
    { acknowledgement }: Sender,
  ): Promise<Reply<ExecResult>> {
    if (isStopped) throw new NotRun()
    const host = this.#options.placement.router.locator.locate(shard, 'leader')!
    try {
      return (await host.call({
        shard,
        service: serviceName,
        request,
        consistency: 'strong',
        minRevision: 0,
        acknowledgement,
      })) as Reply<ExecResult>
    } catch (error) {
      const hasMoved = hasCode(error, 'routing.not_leader') || hasCode(error, 'routing.wrong_shard')
      throw hasMoved ? routingErrors.unavailable({ shard }) : error
    }
  }

  /** Gives the client the result of `run` as its reply. */
  answer(
    client: Client,
    run: () => Promise<Uint8Array>,
    sink: Sink = this.#options.forwarder.reserveAndBlock(client),
  ): void {
    const { received, clock } = this.#options
    // A lane's opener then gives its other clients new lanes, and does not take this one for dead.
    const reportWait = (): void => {
      timer = clock.after(reportEveryMs, reportWait)
      sink.feed(Uint8Array.of(loadingByte), 0, 1, false)
      received()
    }
    let timer = client.reportsLoads ? clock.after(firstReportMs, reportWait) : undefined
    // Start in a microtask. Otherwise a call to a local shard would run in the middle of the client's current command.
    void Promise.resolve()
      .then(run)
      .catch(failureReply)
      .then((reply) => {
        timer?.cancel()
        sink.feed(reply, 0, reply.length, true)
        received()
      })
  }
}

export function nullArray({ protocol }: Sender): Uint8Array {
  return encodeText(protocol === 3 ? '_\r\n' : '*-1\r\n')
}

export function errorReply(text: string): Uint8Array {
  return encodeText(`-${text.replace(/[\r\n]/g, ' ')}\r\n`)
}

/**
 * Converts an error to a reply. Only rejections by a store or by routing are known to have had no effect, so any other
 * error is reported as UNCERTAIN.
 */
function failureReply(error: Error): Uint8Array {
  if (error instanceof NotRun) return noReply
  if (hasCode(error, 'routing.locked')) return errorReply(lockedText)
  if (notRunCodes.some((code) => hasCode(error, code))) return unavailableReply(error)
  const isRefused = error instanceof OrbitError && /_(full|too_large)$|^engine\.full$/.test(error.code)
  return isRefused ? errorReply(storeErrorText(error) as string) : uncertainReply(error)
}
