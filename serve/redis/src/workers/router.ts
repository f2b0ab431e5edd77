/**
 * Decides where a command runs. A shard that this worker leads is used directly. Any other shard is reached over a
 * lane, an internal connection that forwards commands (lane.ts).
 *
 * Invariants: a command runs once, on the shard that owns its keys. A client's commands on one key run in the order
 * sent: while one is still on a lane to a shard that has become local, the following ones take the same lane.
 */

import { coldMiss, Loads } from '@orbitkv/engine'
import { slotCount, slotOf } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import type { AckLevel } from '@orbitkv/store'
import { listsKeys } from '../access/key-uses.ts'
import { isOn } from '../config.ts'
import { Client, type ClientCall } from '../connection/client.ts'
import type { Gate } from '../connection/gate.ts'
import type { Sink } from '../connection/reply-slot.ts'
import type { Channels } from '../core/channels.ts'
import { leaderOf } from '../core/cluster-map.ts'
import type { Command, CommandRouter } from '../core/command.ts'
import type { Monitors } from '../core/monitors.ts'
import { isOnWorkerPort } from '../core/ports.ts'
import type { ScriptRunner } from '../core/services.ts'
import { hasLostSession, isAdmitted, type LocalShard } from '../core/shard.ts'
import type { Spread } from '../core/spread.ts'
import { lockedText } from '../protocol/cluster-errors.ts'
import { CommandError } from '../protocol/command-error.ts'
import { BlockedCommands } from './blocked-commands.ts'
import { CrossShardRequests } from './cross-shard.ts'
import { CrossShardReads } from './cross-shard-reads.ts'
import { targetOf, waitsForEffects } from './effect-order.ts'
import { FanOut } from './fan-out.ts'
import { Forwarder, type ForwarderOptions } from './forwarder.ts'
import type { Lane } from './lane.ts'
import { Lanes, type LanesOptions } from './lanes.ts'
import { waitsForLocks } from './lock-waits.ts'
import { lockedKeysOf } from './locked-keys.ts'
import { integer, mergeReplies } from './merge.ts'
import { MessageOrder } from './message-order.ts'
import { cursorShard, type Placement } from './placement.ts'
import { commonShard, crossSlot, indexesOfKeys, isOneSlot, slotsOfKeys, slotsOfTransaction } from './routed-keys.ts'
import { wordsOf } from './shard-messages.ts'
import { SharedScripts } from './shared-scripts.ts'
import { allShardsError, changesConnection, isOfAllKeys, runsOtherCommands, spreadOf } from './spread.ts'
import { countedKinds, SubscriberCounts } from './subscriber-counts.ts'
import { RoutedTransactions } from './transactions.ts'

export interface RouterOptions extends ForwarderOptions, LanesOptions {
  readonly commands: Iterable<Command>
  readonly scripts: ScriptRunner
  readonly gate: Gate
  readonly channels: Channels
  readonly monitors: Monitors
  readonly shards: { readonly home: LocalShard; get(id: number): LocalShard | undefined }
  /**
   * Selects the shard on which the current command runs. If `level` is given, the reply waits for that shard to commit
   * at that level.
   */
  use(client: Client, shard: LocalShard, level: AckLevel | undefined): void
}

const scriptKeyIndex = 3
const noSlots: readonly number[] = []
const nonLocalKey = 'ERR Script attempted to access a non local key in a cluster node'

export class Router implements CommandRouter {
  readonly lanes: Lanes
  readonly messages: MessageOrder
  readonly subscribers: SubscriberCounts
  readonly #options: RouterOptions
  readonly #placement: Placement
  readonly #forwarder: Forwarder
  readonly #fanOut: FanOut
  readonly #crossShard: CrossShardRequests
  readonly #reads: CrossShardReads
  readonly #blocked: BlockedCommands
  readonly #scripts: SharedScripts
  readonly #transactions: RoutedTransactions
  /** Clients that may have a read in flight to a replica in another worker. */
  readonly #readingNearby = new WeakSet<Client>()
  /** The slots whose turn the running command has, although others may be queued for them. */
  #granted: readonly number[] = noSlots

  constructor(options: RouterOptions) {
    this.#options = options
    this.#placement = options.placement
    this.lanes = new Lanes(options)
    this.messages = new MessageOrder(options, this.lanes)
    this.subscribers = new SubscriberCounts(options, this.lanes, options.channels, options.monitors)
    this.#forwarder = new Forwarder(options, this.lanes)
    this.#fanOut = new FanOut(options.placement, this.lanes, this.#forwarder)
    const forwarder = this.#forwarder
    this.#crossShard = new CrossShardRequests({ ...options, forwarder })
    this.#reads = new CrossShardReads({ ...options, forwarder }, this.#crossShard)
    this.#blocked = new BlockedCommands({ ...options, forwarder }, this.#crossShard)
    this.#scripts = new SharedScripts(options.scripts, this.lanes)
    this.#transactions = new RoutedTransactions({
      placement: options.placement,
      forwarder,
      fanOut: this.#fanOut,
      crossShard: this.#crossShard,
      scripts: this.#scripts,
      useLeader: (client, shard, isWrite) => this.#useLeader(client, shard, isWrite),
      redirect: (slot) => this.#redirect(slot),
    })
    for (const command of options.commands) command.spread = spreadOf(command)
  }

  /** The number of clients in a blocking pop whose keys span shards. */
  get blockedClients(): number {
    return this.#blocked.count
  }

  leadsSlot(slot: number): boolean {
    return this.#options.shards.get(this.#placement.slots.shardOfSlot(slot))?.isLeader === true
  }

  tryForward(command: Command, call: ClientCall): boolean {
    const client = call.session
    const { lockWait } = client
    this.#granted = lockWait?.state === 'granted' ? lockWait.slots : noSlots
    if (lockWait !== undefined) {
      client.lockWait = undefined
      lockWait.release()
    }
    if (client.leavesShard) return this.#leaveShard(command, call)
    if (lockWait === undefined && this.#waitsForBacklog(command, call)) return true
    if (client.isLane) this.#useShardOfLane(command, client)
    else if (this.#tryForwardFromClient(command, call)) return true
    const { hosted } = call.server.shard
    if (hosted === undefined || (client.isLane && command.name === 'watch')) return false
    if (this.#placement.isCluster && lockWait === undefined && client.retry === undefined)
      recordLoad(hosted, command, call)
    return (lockWait !== undefined || !hosted.locks.isEmpty) && waitsForLocks(hosted, command, call, lockWait)
  }

  /** Messages from other servers never wait, since two servers could then wait for each other. */
  #waitsForBacklog(command: Command, call: ClientCall): boolean {
    const client = call.session
    const { backlog } = this.lanes
    if (backlog.room === undefined || client.retry !== undefined) return false
    const mayPublish = command.mayWrite || command.name === 'exec'
    const waits = command.spread?.kind === 'publish' ? !client.isLane : mayPublish && backlog.isPublisher(client)
    if (waits) call.server.defer(command, call, backlog.room)
    return waits
  }

  /** Routes a script or transaction again after `refusal` has found that it needs more than its shard. */
  #leaveShard(command: Command, call: ClientCall): boolean {
    const client = call.session
    if (this.#forwarder.defersUntilIdle(client, call.arguments)) return true
    try {
      if (command.name === 'exec') return this.#transactions.exec(call)
      const slots = slotsOfKeys(command, call.arguments)
      return this.#toSlots(command, call, slots.length > 0 ? slots : [0])
    } finally {
      client.leavesShard = false
    }
  }

  #useShardOfLane(command: Command, client: Client): void {
    // MULTI and the commands that set up a forwarding connection reveal no data, so they wait for no commit. Waiting
    // for a quorum would also delay neighbouring writes that asked for a lower acknowledgement level.
    const isSetup = (command.spread as Spread).kind === 'here' || command.name === 'orbit.consistency'
    if (client.shard !== undefined) {
      // A relayed message must not wait for a commit, which may itself be waiting for a relay.
      const isRelayed = command.spread?.kind === 'publish' && isOn(this.#options.limits, 'orderedEffects')
      const isGated = client.shard.isLeader && !isSetup && !isRelayed
      this.#options.use(client, client.shard, isGated ? levelOf(client, mayWrite(command, client)) : undefined)
    }
  }

  #tryForwardFromClient(command: Command, call: ClientCall): boolean {
    const client = call.session
    client.lastCommand = command
    const map = this.#placement.slots
    const { version } = map
    // After a split, this command could overtake an earlier one that is still in flight to the old shard.
    if (client.slotMapVersion !== version && this.#forwarder.defersUntilIdle(client, call.arguments)) return true
    client.slotMapVersion = version
    const mustFollowReads = client.readsAcross !== undefined && !this.#reads.takes(command)
    if (mustFollowReads && this.#forwarder.defersUntilIdle(client, call.arguments)) return true
    const { limits, gate } = this.#options
    const { bytes, starts, ends } = call.arguments
    const spread = command.spread as Spread
    const slot = spread.kind === 'key' ? slotOf(bytes, starts[spread.index]!, ends[spread.index]!) : -1
    if (isOn(limits, 'orderedEffects')) {
      const target = slot < 0 ? targetOf(command, call, map) : map.shardOfSlot(slot)
      if (waitsForEffects(command, call, target, this.#forwarder, gate)) return true
    }
    if (mayWrite(command, client)) {
      if (this.#placement.isCluster && this.#waitsForNearbyReads(client, call)) return true
      client.recordWrite()
    }
    if (spread.kind === 'key') return this.#toSlot(command, call, slot)
    if (changesConnection(command)) client.recordSetup()
    this.#options.use(client, this.#options.shards.home, this.#placement.isCluster ? undefined : 'quorum')
    return this.#spread(command, call, spread)
  }

  checkQueued(command: Command, call: ClientCall): void {
    this.#transactions.queue(command, call)
  }

  /**
   * Ends the client's blocking command on other shards, with an error or as a timeout. Returns false if there is none.
   */
  unblock(client: Client, isError: boolean): boolean {
    return this.#blocked.unblock(client, isError) || this.lanes.unblock(client, isError)
  }

  refusal(command: Command, call: ClientCall): string | undefined {
    const isOfKeys = command.isWrite || command.flags.includes('readonly')
    const { server, session } = call
    const { shard } = server
    const problem = this.#whyNotLocal(command, call)
    if (problem !== undefined) {
      if (!(session instanceof Client)) return problem
      // The attempt is undone as if it had missed, and the next one is routed by `#leaveShard`.
      session.leavesShard = Loads.running!.restartFor(coldMiss(Promise.resolve()))
      return problem
    }
    // A script that declared no keys was not routed to a shard, so make its reply wait for this shard's commit now.
    if (isOfKeys && !server.isGated) this.#options.use(session, shard, 'quorum')
    if (command.isWrite) this.#options.use(session, shard, session.acknowledgement)
    return undefined
  }

  #whyNotLocal(command: Command, { arguments: args, server: { shard }, session }: ClientCall): string | undefined {
    const { slots } = this.#placement
    const mayLeave = session instanceof Client
    if (isOfAllKeys(command)) {
      const hasAll = mayLeave && slots.shards.length === 1 && isAdmitted(shard, true, [0, slotCount - 1])
      return hasAll && command.spread?.kind !== 'refused' ? undefined : allShardsError(command)
    }
    for (const index of mayLeave && command.spread?.kind === 'publish' ? [] : indexesOfKeys(command, args)) {
      const slot = slotOf(args.bytes, args.start(index), args.end(index))
      const isOwned = shard.hosted?.owns(slot) ?? slots.shardOfSlot(slot) === shard.id
      if (!isOwned || !isAdmitted(shard, true)) return nonLocalKey
      // The command has waited for the locks of its declared keys only.
      if (!mayLeave || shard.hosted!.locks.isEmpty || this.#granted.includes(slot)) continue
      const keys = lockedKeysOf([{ command, arguments: args, indexes: [index] }])
      if (!shard.hosted!.locks.isFree([slot], keys)) return lockedText
    }
    return undefined
  }

  /** Releases the state of a closed connection. */
  forget(client: Client): void {
    this.lanes.forget(client)
    this.messages.endTurn(client)
    this.subscribers.forget(client)
    this.#blocked.unblock(client, true)
  }

  #spread(command: Command, call: ClientCall, spread: Exclude<Spread, { kind: 'key' }>): boolean {
    const args = call.arguments
    const { slots } = this.#placement
    switch (spread.kind) {
      case 'here':
        return false
      case 'barrier':
        return this.#forwarder.defersUntilIdle(call.session, args)
      case 'keys':
        return command.name === 'watch' ? this.#transactions.watch(command, call) : this.#toKeys(command, call)
      case 'split':
        return this.#split(command, call)
      case 'all':
        if (this.#fanOut.byPort(command, call, spread.merge)) return true
        if (spread.of === 'nodes') return this.#fanOut.toNodes(call, spread.merge)
        if (spread.of === 'registries' && call.server.access.registry.shared !== undefined) return false
        if (spread.of !== 'shards') return this.#fanOut.toWorkers(call, spread.merge)
        this.#fanOut.toAllShards(command, call, spread.merge)
        return true
      case 'publish':
        return this.messages.isOn ? this.#publishInOrder(call) : this.#fanOut.publish(command, call, this.subscribers)
      case 'cursor':
        return this.#scan(command, call)
      case 'slot': {
        const slot = Number(args.text(spread.index))
        return (
          Number.isInteger(slot) &&
          slot >= 0 &&
          slot < slotCount &&
          this.#toLeader(command, call, slots.shardOfSlot(slot), slot)
        )
      }
      case 'exec':
        return this.#transactions.exec(call)
      case 'refused':
        throw new CommandError(spread.error)
    }
  }

  #publishInOrder(call: ClientCall): boolean {
    const client = call.session
    const countsAll = !isOnWorkerPort(call)
    const sent = this.messages.publish(wordsOf(call.arguments))
    const count = async (): Promise<Uint8Array> => {
      const counted = [...(await sent)].filter(([server]) => countsAll || this.#placement.workers.includes(server))
      const replies = await Promise.all(counted.map(([, reply]) => reply))
      return mergeReplies('agg_sum', [integer(0), ...replies.filter((reply) => reply !== undefined)], () => 0)
    }
    const sink = this.messages.isFull ? this.#forwarder.reserveAndBlock(client) : this.#forwarder.reserve(client)
    this.#crossShard.answer(client, count, sink)
    return true
  }

  /** Runs a lane command that concerns publish and subscribe. Returns false for any other. */
  runRelayed({ arguments: args, reply, session: lane }: ClientCall): boolean {
    if (args.count === 2 && args.is(1, 'TURN')) this.#options.gate.holdUntil(lane, this.messages.grantTurn(lane))
    else if (args.count === 2 && args.is(1, 'DONE')) this.messages.endTurn(lane)
    else if (args.count === 6 && args.is(1, 'SUBSCRIBERS')) {
      const [, , server, word, name, count] = wordsOf(args)
      const kind = countedKinds.find((one) => one === word)
      if (kind === undefined) return false
      this.subscribers.record(lane, server, kind, name, Number(count))
    } else return false
    reply.ok()
    return true
  }

  #scan(command: Command, call: ClientCall): boolean {
    const from = cursorShard(call.arguments.text(1), this.#placement)
    // A shard's last cursor names the next shard, and a shard starts from its first key for a cursor of another.
    const shard = isOnWorkerPort(call) ? this.#fanOut.ownShards().find((id) => id >= from) : from
    if (shard !== undefined) return this.#toLeader(command, call, shard, this.#placement.slots.rangesOf(shard)[0].first)
    call.reply.array(2)
    call.reply.bulkInteger(0)
    call.reply.array(0)
    return true
  }

  #split(command: Command, call: ClientCall): boolean {
    const slots = slotsOfKeys(command, call.arguments)
    const client = call.session
    if (client.readsAcross === undefined) {
      if (isOneSlot(slots)) return this.#toSlot(command, call, slots[0])
      const shard = commonShard(this.#placement.slots, slots)
      if (shard !== undefined && this.#useReplica(command, client, shard, slots)) return false
      if (shard !== undefined || !this.#reads.takes(command)) return this.#toSlots(command, call, slots)
    }
    this.#reads.add(command, call, slots)
    return true
  }

  #toKeys(command: Command, call: ClientCall): boolean {
    const { arguments: args } = call
    const slots = slotsOfKeys(command, args)
    this.#scripts.share(command, args)
    if (slots.length === 0) return this.#crossShard.hasOneShard && this.#toLeader(command, call, 0, 0)
    const mayRepeat = this.#placement.isCluster || !isOneSlot(slots)
    if (mayRepeat && this.#blocked.pinsLastIds(command, call)) return true
    const isSessionScript = command.group === 'scripting' && call.session.revisions !== undefined
    if (isOneSlot(slots) && !isSessionScript) return this.#toSlot(command, call, slots[0])
    if (command.group === 'orbit') throw new CommandError(crossSlot)
    // An MSET with a missing value runs locally, so that its handler reports the wrong number of arguments.
    return !(command.name.startsWith('mset') && args.count % 2 === 0) && this.#toSlots(command, call, slots)
  }

  #toSlots(command: Command, call: ClientCall, slots: readonly number[]): boolean {
    const { arguments: args, session: client } = call
    const crossShard = this.#crossShard
    const shard = crossShard.shardFor(client, slots, command.group === 'scripting')
    // A shard serves its blocked clients without locks, so a move into a slot that may be locked must wait here.
    const needsLocks = /^b(lmove|rpoplpush)/.test(command.name) && this.#placement.slots.shards.length > 1
    if (shard !== undefined && !needsLocks) return this.#toLeader(command, call, shard, slots)
    if (this.#forwarder.defersUntilIdle(client, args)) return true
    if (command.mayBlock) this.#blocked.wait(command, call)
    else {
      const words = wordsOf(args)
      crossShard.answer(client, () => crossShard.run(client, slots[0], words))
    }
    return true
  }

  #toSlot(command: Command, call: ClientCall, slot: number): boolean {
    const client = call.session
    const shard = this.#placement.slots.shardOfSlot(slot)
    if (client.consistency !== 'strong' && this.#useReplica(command, client, shard, [slot])) return false
    if (client.consistency === 'eventual' && this.#toNearbyReplica(command, call, shard, slot)) return true
    if (this.#options.limits.clusterRedirects) this.#redirect(slot)
    return this.#toLeader(command, call, shard, slot)
  }

  #toLeader(command: Command, call: ClientCall, shard: number, slots: number | readonly number[]): boolean {
    const client = call.session
    if (this.#useLeader(client, shard, command.mayWrite) !== undefined) return false
    const forwarder = this.#forwarder
    const { mayBlock, mayWrite: isWrite } = command
    const isScript = runsOtherCommands(command)
    const needsUser = isScript || listsKeys(command)
    if (!mayBlock && !needsUser && !this.#placement.isCluster && client.revisions === undefined) {
      // Fast path for the common case between workers, which avoids allocating a request.
      this.lanes.shared(shard, client).send(call.arguments, forwarder.reserve(client))
      return true
    }
    const all = typeof slots === 'number' ? [slots] : slots
    if (mayBlock) {
      if (!forwarder.defersUntilIdle(client, call.arguments)) this.#blocked.forward(command, call, shard, all)
      return true
    }
    const args = forwarder.retain(call.arguments)
    const crossShard = this.#crossShard
    const write = (to: Lane, its: Sink): void => {
      if (isScript) this.#scripts.sendAhead(command, args, to)
      to.send(args, its)
    }
    const divide =
      all.length === 1
        ? undefined
        : crossShard.divider(client, (sender) => crossShard.run(sender, all[0], wordsOf(args)))
    forwarder.send(client, { shard, slots: all, isWrite, needsUser, write, divide }, forwarder.reserve(client))
    return true
  }

  /** Selects the shard for the current command if this worker leads it and no earlier command would be overtaken. */
  #useLeader(client: Client, id: number, isWrite: boolean): LocalShard | undefined {
    const shard = this.#options.shards.get(id)
    if (shard === undefined || !isAdmitted(shard, true)) return undefined
    const ownership = shard.hosted?.ownership
    // If the shard has split but this node's slot map does not show it yet, the key may have moved, so do not run
    // locally.
    if (ownership !== undefined && this.#placement.slots.shardOfSlot(ownership.last + 1) === id) return undefined
    if (client.hasForwarded && this.lanes.mayOvertake(id, client)) return undefined
    this.#options.use(client, shard, levelOf(client, isWrite))
    return shard
  }

  /** Selects the local replica for a session or eventual read, if its committed state is recent enough. */
  #useReplica(command: Command, client: Client, id: number, slots: readonly number[]): boolean {
    const shard = this.#options.shards.get(id)
    if (shard === undefined || !this.#placement.isCluster || !isReplicaRead(command)) return false
    if (client.consistency === 'strong' || !isAdmitted(shard, false, slots)) return false
    // A read after WATCH must be no older than the watch.
    if (client.watched !== undefined) return false
    const { publishedRevision } = shard
    // A leader with uncommitted writes does not qualify, because the command would see them.
    if (shard.isLeader && shard.owner.revision > publishedRevision) return false
    const { revisions } = client
    if (revisions !== undefined) {
      if (client.hasForwarded || (revisions.get(id) ?? Number.POSITIVE_INFINITY) > publishedRevision) return false
      // The executor reports a loss.
      if (!hasLostSession(shard, revisions.get(id))) revisions.set(id, publishedRevision)
    }
    this.#options.use(client, shard, undefined)
    return true
  }

  #toNearbyReplica(command: Command, call: ClientCall, shard: number, slot: number): boolean {
    const client = call.session
    const isAllowed = isReplicaRead(command) && client.watched === undefined && !runsOtherCommands(command)
    if (!isAllowed || this.#placement.nearbyReplica(shard) === undefined) return false
    const args = this.#forwarder.retain(call.arguments)
    const write = (lane: Lane, sink: Sink): void => lane.send(args, sink)
    const request = { shard, slots: [slot], isWrite: false, needsUser: false, isReplicaRead: true, write }
    this.#readingNearby.add(client)
    this.#forwarder.send(client, request, this.#forwarder.reserve(client))
    return true
  }

  /**
   * Defers a write while the client may have reads in flight to another worker's replica, and returns true if so. The
   * write travels on a different connection, and could otherwise reach that replica before the earlier reads.
   */
  #waitsForNearbyReads(client: Client, call: ClientCall): boolean {
    return this.#readingNearby.delete(client) && this.#forwarder.defersUntilIdle(client, call.arguments)
  }

  /** Throws MOVED if redirects are on and another node is known to lead the slot. */
  #redirect(slot: number): void {
    const shard = this.#placement.slots.shardOfSlot(slot)
    if (!this.#options.limits.clusterRedirects || this.#options.shards.get(shard)?.isLeader === true) return
    const map = this.#placement.map()
    const leader = leaderOf(map, shard)
    if (leader === undefined || leader.id === map.self) return
    const { host, port } = leader.address
    // Do not redirect to this worker's own address. Workers that serve only TLS share one port, so the client would
    // come back.
    if (map.nodes.some(({ id, address }) => id === map.self && address.host === host && address.port === port)) return
    throw new CommandError(`MOVED ${slot} ${host}:${port}`)
  }
}

/**
 * Returns the acknowledgement level that a reply waits for. A read always confirms the leadership with a quorum,
 * whatever level the client chose for its writes.
 */
function levelOf(client: Client, isWrite: boolean): AckLevel {
  return isWrite ? client.acknowledgement : 'quorum'
}

/** Whether a replica may serve a read. Scans, blocking commands and scripts are excluded: their state is on the leader. */
function isReplicaRead({ flags, group, name, mayBlock, mayWrite }: Command): boolean {
  return !mayWrite && !mayBlock && group !== 'scripting' && flags.includes('readonly') && !name.endsWith('scan')
}

function mayWrite(command: Command, { transaction }: Client): boolean {
  return command.mayWrite || (command.name === 'exec' && transaction?.mayWrite === true)
}

/** Counts a command in the shard's load statistics, under its first key. */
function recordLoad({ load }: Shard, { name, keyRange }: Command, { arguments: args, session }: ClientCall): void {
  if (name === 'exec') for (const slot of slotsOfTransaction(session, 1)) load.noteSlot(slot)
  const index = keyRange?.first ?? (name.startsWith('eval') ? scriptKeyIndex : args.count)
  if (index >= args.count) return
  load.noteSlot(slotOf(args.bytes, args.start(index), args.end(index)))
  load.noteKey(args.bytes, args.start(index), args.end(index))
}
