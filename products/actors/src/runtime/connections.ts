/**
 * The client connections to a shard's actors. A connection is a stored record, so it survives deactivation and leader
 * changes. Its liveness is tracked by a lease in the leader's memory, which the client's gateway renews without any
 * write.
 *
 * Invariants: the record is created atomically with the changes of `onConnect`, and deleted atomically with those of
 * `onDisconnect`, so each hook takes effect once. Every record has a lease, and a new leader grants them all anew.
 */

import { second } from '@orbitkv/base'
import { type LongPolls, loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { decodeValue, packValue } from '../api/json.ts'
import type { ConnectionInfo } from '../api/types.ts'
import { disconnectEvent } from '../code.ts'
import { digest } from '../digest.ts'
import { type ActorName, labelOf } from '../protocol.ts'
import type { ConnectionRequest, ConnectReply, EventsReply, RenewRequest } from '../protocol-clients.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, dismissalTag, keyspaces } from '../storage/keys.ts'
import type { Records, Stored } from '../storage/records.ts'
import type { Activations } from './activations.ts'
import { type Environment, isFailure, resume } from './environment.ts'
import { newestSequence } from './events.ts'
import type { AttemptMark, Guard, Job } from './job.ts'
import { newWaiters } from './waiters.ts'

/** A lease is long enough for a failover, and for a client to move from an unresponsive node to another. */
const leaseMs = 15 * second
/** How long a client has to reconnect after its gateway has lost it. */
const graceMs = 3 * second
const checkMs = 500
const retryMs = 2 * second
/** A connection ends without its `onDisconnect` after crashes or leader changes have interrupted the hook this often. */
const interruptionsMax = 3
const endingsPerCheckMax = 500
/**
 * A new connection that has missed this many events while it waited starts at its own `onConnect`. Otherwise each member
 * of a crowd would read the announcements of all before it, or find that they have expired.
 */
const missedEventsMax = 32
const perActorMax = 10_000
const perShardMax = 100_000

interface Lease {
  readonly address: ActorAddress
  readonly id: string
  expiresAtMs: number
  /** The subscription that currently uses the connection. It is unknown after a leader change. */
  holder?: string
  /** The actor has ended the connection, so it cannot be renewed or taken over. */
  isDismissed?: boolean
  /** Set while `onDisconnect` waits or runs. */
  ending?: Promise<void> | undefined
}

export class Connections {
  readonly #environment: Environment
  readonly #activations: Activations
  readonly #leases = new Map<string, Lease>()
  /**
   * Delays the replies to renewals. This sets the renewal rate, since a gateway renews again as soon as it has a reply.
   */
  readonly #renewals: LongPolls<string>
  #checkedAtMs = 0
  #isStopped = false

  constructor(activations: Activations) {
    this.#environment = activations.environment
    this.#activations = activations
    this.#renewals = newWaiters(this.#environment.shard.clock)
    for (const { key, header } of this.#environment.records.range('connections', {})) {
      const { address, suffix } = ActorAddress.parse(key)
      this.#grant(address, suffix).isDismissed = header.isDismissed === true
    }
  }

  has(actor: ActorName, id: string): boolean {
    const lease = this.#leases.get(nameOf(actor, id))
    return lease !== undefined && lease.ending === undefined && !lease.isDismissed
  }

  dismiss(actor: ActorName, id: string): void {
    const lease = this.#leases.get(nameOf(actor, id))
    if (lease !== undefined) lease.isDismissed = true
  }

  /**
   * Reads the first page of a connection. If the actor has ended the connection, and the page does not say so, this
   * rejects with `actors.disconnected`. A client that was away thereby stays out, even if its events have expired.
   */
  async firstPage(actor: ActorName, id: string, read: () => Promise<EventsReply>): Promise<EventsReply> {
    const { shard, records } = this.#environment
    const dismissal = await loadAndRun(shard, () =>
      records.get('receipts', new ActorAddress(actor).key(dismissalTag + id)),
    )
    if (dismissal === undefined) return read()
    const page = await read().catch(() => undefined)
    if (page?.events.some(({ name, to }) => name === disconnectEvent && to === id)) return page
    throw actorErrors.disconnected({ actor: labelOf(actor), reason: JSON.parse(dismissal.text) })
  }

  /** Runs `onConnect` for a subscriber and discards its changes, so that whoever it refuses cannot subscribe instead. */
  async admitSubscriber(actor: ActorName, caller: string | undefined): Promise<void> {
    const connection = digest(this.#environment.uniqueKey())
    await this.#activations.submit(actor, () => ({ ...hookJob('onConnect', connection, caller), access: 'subscribe' }))
    resume(this.#environment)
  }

  /** Ends a connection whose client has become another caller, since the actor would go on sending it the first one's events. */
  async assertCaller(actor: ActorName, id: string, caller = ''): Promise<void> {
    const { shard, records, registry } = this.#environment
    const type = registry.get(actor.type)
    const stored = await loadAndRun(shard, () => records.get('connections', new ActorAddress(actor).key(id)))
    if (stored === undefined || type.identify(stored.text) === type.identify(caller)) return
    this.dismiss(actor, id)
    throw actorErrors.not_connected({ actor: labelOf(actor) })
  }

  /**
   * Creates the connection and runs `onConnect`, or takes over an existing connection. Rejects if `onConnect` fails.
   */
  async connect(request: ConnectionRequest, caller: string | undefined): Promise<ConnectReply> {
    const { records } = this.#environment
    let start: ConnectReply
    const { connection: id, holder, after } = request
    const address = new ActorAddress(request)
    const lease = this.#leases.get(nameOf(address, id))
    const ending = lease?.isDismissed ? this.#startEnding(lease) : lease?.ending
    if (ending !== undefined) {
      await ending
      resume(this.#environment)
      if (this.#leases.get(nameOf(address, id))?.isDismissed)
        throw actorErrors.not_connected({ actor: labelOf(address) })
    }
    if (!this.has(address, id)) {
      const counted = loadAndRun(this.#environment.shard, () => {
        if (records.has('receipts', address.key(dismissalTag + id)))
          throw actorErrors.not_connected({ actor: labelOf(address) })
        this.#assertRoom(address)
      })
      if (counted !== undefined) await counted
      resume(this.#environment)
      const guard = creation(records, address.key(id), `connect ${id} ${holder}`, caller, () => {
        if (after === undefined) return
        const missed = { gt: address.key('', after), lt: address.range().lt, limit: missedEventsMax }
        if (records.keys(keyspaces.events, missed).length === missedEventsMax) start = newestSequence(records, address)
      })
      await this.#activations.submit(address, () => ({ ...hookJob('onConnect', id, caller, guard), access: 'connect' }))
    }
    this.#grant(address, id).holder = holder
    return start
  }

  release({ type, id, connection, holder }: ConnectionRequest): void {
    const lease = this.#leases.get(nameOf({ type, id }, connection))
    if (lease !== undefined && (lease.holder ?? holder) === holder) lease.expiresAtMs = this.#nowMs + graceMs
  }

  async renew(request: RenewRequest): Promise<string[]> {
    const ended: string[] = []
    for (const id of request.connections) {
      const lease = this.#leases.get(nameOf(request, id))
      if (lease === undefined || lease.ending !== undefined) ended.push(id)
      else lease.expiresAtMs = this.#nowMs + leaseMs
    }
    if (ended.length === 0) await this.#renewals.wait('')
    return ended
  }

  tick(): void {
    const nowMs = this.#nowMs
    if (nowMs - this.#checkedAtMs < checkMs || this.#isStopped) return
    this.#checkedAtMs = nowMs
    let endings = 0
    for (const lease of this.#leases.values()) {
      if ((lease.expiresAtMs > nowMs && !lease.isDismissed) || lease.ending !== undefined) continue
      void this.#startEnding(lease)
      if (++endings === endingsPerCheckMax) return
    }
  }

  /** Stops expiring leases. The connections stay stored, for the next leader. */
  stop(): void {
    this.#isStopped = true
    this.#renewals.wakeAll()
  }

  get #nowMs(): number {
    return this.#environment.shard.clock.monotonic()
  }

  #grant(address: ActorAddress, id: string): Lease {
    const lease = this.#leases.get(nameOf(address, id)) ?? { address, id, expiresAtMs: 0 }
    lease.expiresAtMs = this.#nowMs + leaseMs
    this.#leases.set(nameOf(address, id), lease)
    return lease
  }

  #startEnding(lease: Lease): Promise<void> {
    lease.ending ??= this.#end(lease).finally(() => {
      lease.ending = undefined
    })
    return lease.ending
  }

  #assertRoom(address: ActorAddress): void {
    if (this.#leases.size >= perShardMax) throw actorErrors.overloaded({ max: perShardMax, what: 'connections' })
    if (this.#environment.records.count('connections', address.range()) < perActorMax) return
    throw actorErrors.overloaded({ max: perActorMax, what: `connections to ${labelOf(address)}` })
  }

  /**
   * Ends a connection whose lease has expired, and never rejects. The connection ends even if `onDisconnect` fails. If
   * the hook could not run at all, it is retried later.
   */
  async #end(lease: Lease): Promise<void> {
    const { shard, records, registry, onFailure } = this.#environment
    const { address, id } = lease
    const key = address.key(id)
    try {
      // After a split, the connection may belong to the other shard.
      const stored = await loadAndRun(shard, () =>
        shard.owns(address.slot) ? records.get('connections', key) : undefined,
      )
      resume(this.#environment)
      if (stored !== undefined) {
        const guard = removal(records, key, `disconnect ${id} ${stored.header.since}`)
        const job = { ...hookJob('onDisconnect', id, stored.text, guard), mark: removalMark(key, stored) }
        if (registry.find(address.type) === undefined) this.#recordAlone(guard)
        else await this.#activations.submit(address, () => job)
      }
    } catch (error) {
      if (isFailure(error) && error.code === 'actors.interrupted') onFailure(address, 'onDisconnect', error)
      lease.expiresAtMs = this.#nowMs + retryMs
      if (!isFailure(error)) return
    }
    this.#leases.delete(nameOf(address, id))
    shard.commit().catch((error: unknown) => shard.reportError(error))
  }

  #recordAlone(guard: Guard): void {
    const batch = new Batch(this.#environment)
    guard.recordResult(batch, '')
    batch.write()
  }
}

/** Returns the connections as JSON text. `onConnect` already sees its connection, and `onDisconnect` no longer does. */
export function listConnections({ records, owner }: Environment, address: ActorAddress, job: Job): string {
  const hook = job.kind === 'hook' ? job.method : undefined
  const all: ConnectionInfo[] = []
  for (const { key, header, text } of records.range('connections', address.range())) {
    const id = key.toString('utf8', address.prefix.length)
    if (!header.isDismissed && (hook !== 'onDisconnect' || id !== job.connection))
      all.push({ id, caller: decodeValue(text), since: header.since })
  }
  if (hook === 'onConnect') all.push({ id: job.connection!, caller: decodeValue(job.caller ?? ''), since: owner.now() })
  return packValue(all.sort((a, b) => a.since - b.since))
}

function creation(
  records: Records,
  key: Buffer,
  identity: string,
  caller: string | undefined,
  beforeWrite: () => void,
): Guard {
  return {
    identity,
    find: () => (records.has('connections', key) ? { result: '' } : undefined),
    recordResult(batch) {
      beforeWrite()
      batch.put('connections', key, { since: batch.now }, caller)
    },
    recordFailure: () => {},
  }
}

function removal(records: Records, key: Buffer, identity: string): Guard {
  const remove = (batch: Batch): void => batch.delete('connections', key)
  return {
    identity,
    find: () => (records.has('connections', key) ? undefined : { result: '' }),
    recordResult: remove,
    recordFailure: remove,
  }
}

function removalMark(key: Buffer, { header, text }: Stored<'connections'>): AttemptMark {
  const { since, attempts = 0 } = header
  return {
    dueAt: since,
    isMarked: () => attempts >= interruptionsMax,
    setMark: (batch, isMarked) =>
      batch.put('connections', key, { ...header, attempts: attempts + Number(isMarked) }, text),
  }
}

function hookJob(
  method: 'onConnect' | 'onDisconnect',
  connection: string,
  caller: string | undefined,
  guard?: Guard,
): Job {
  return { kind: 'hook', method, args: '[]', caller, connection, guard }
}

function nameOf(actor: ActorName, id: string): string {
  return `${labelOf(actor)}\0${id}`
}
