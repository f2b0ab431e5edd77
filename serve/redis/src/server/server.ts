/**
 * The Redis server of one worker: listeners, connections, users, scripts, channels and settings. Shards attach to it and
 * detach as their roles change. turns.ts runs the commands.
 */

import type { TlsListener } from '@orbitkv/access'
import { AccessRegistry } from '@orbitkv/access'
import type { Family, MachineResources } from '@orbitkv/metrics'
import { SlotMap } from '@orbitkv/routing'
import { type Address, type Clock, type Connection, type Log, realRandomUint32, type Timer } from '@orbitkv/runtime'
import { countUserKeys } from '@orbitkv/store'
import { Access, catalogueOf } from '../access/access.ts'
import { systemUser } from '../access/built-in-users.ts'
import { closeOnChange } from '../access/revocation.ts'
import { CompactLimits } from '../collections/compact-limits.ts'
import { allCommands } from '../commands/index.ts'
import type { CommandTable } from '../commands/table.ts'
import { commandsOf } from '../commands/table.ts'
import { isOn, redisConfig } from '../config.ts'
import type { Client, ClientCall } from '../connection/client.ts'
import { ClientCount } from '../connection/client-count.ts'
import { Connections } from '../connection/connections.ts'
import { type Gate, noStore } from '../connection/gate.ts'
import { Listeners } from '../connection/listeners.ts'
import type { Blocking } from '../core/blocking.ts'
import { Channels, type RemoteSubscribers } from '../core/channels.ts'
import type { ClusterMap } from '../core/cluster-map.ts'
import type { Command } from '../core/command.ts'
import type { Conditions } from '../core/conditions.ts'
import type { MemoryLimit } from '../core/memory-limit.ts'
import type { Message } from '../core/messages.ts'
import { Monitors } from '../core/monitors.ts'
import { Pauses } from '../core/pauses.ts'
import { Saves } from '../core/saves.ts'
import { ScanPositions } from '../core/scan-positions.ts'
import type { Session } from '../core/session.ts'
import type { Settings } from '../core/setting.ts'
import { totalsOf } from '../core/shard.ts'
import { newStats, RateMeter } from '../core/stats.ts'
import { Timings } from '../core/timings.ts'
import type { RedisStats, ServerView } from '../core/view.ts'
import type { ChangeStreams } from '../notifications/change-streams.ts'
import type { Notifications } from '../notifications/notifications.ts'
import type { Tracking } from '../notifications/tracking.ts'
import type { RequestParser } from '../protocol/parser.ts'
import type { Reply } from '../protocol/reply.ts'
import { latin1 } from '../protocol/text.ts'
import { Scripts } from '../scripts/scripts.ts'
import type { WasmModule } from '../scripts/wasm.ts'
import { discardReply, loadingByte, steppedDownByte } from '../workers/lane.ts'
import { laneCommand, sendScans } from '../workers/lane-command.ts'
import { mapOf, type Placement } from '../workers/placement.ts'
import type { CountedKind } from '../workers/subscriber-counts.ts'
import { Executor } from './executor.ts'
import { callLocally, type LocalArgument, type LocalReply } from './local-call.ts'
import { redisFamilies } from './metrics.ts'
import type { RedisServer, ServerOptions } from './options.ts'
import { PartRunner } from './part-runner.ts'
import type { RedisShard, ShardSource } from './redis-shard.ts'
import { settingsOf } from './settings.ts'
import { Turns } from './turns.ts'

const closeDeadlineMsDefault = 5000
const unblockMs = 100

export class Server implements RedisServer, ServerView {
  readonly clock: Clock
  readonly log: Log
  readonly startedMs: number
  readonly runId: string
  readonly workerRunId = newRunId()
  readonly isCluster: boolean
  readonly stats: RedisStats = newStats()
  readonly channels: Channels = new Channels((session, kind, name) => this.#announce(session, kind, name))
  readonly monitors = new Monitors(this)
  readonly compactLimits = new CompactLimits()
  readonly inheritedScans = new ScanPositions(0)
  readonly pauses: Pauses
  readonly scripts: Scripts
  readonly saves: Saves
  readonly timings: Timings
  readonly settings: Settings
  readonly access: Access
  readonly gate: Gate
  readonly parts: PartRunner
  readonly tls: TlsListener | undefined
  readonly shutdown: ServerOptions['shutdown']
  readonly backup: ServerOptions['backup']
  readonly verify: ServerOptions['verify']
  readonly services: readonly string[]
  streamNodeEntries = 100
  readonly #version: string
  readonly #hasOnlyOwnPort: boolean
  readonly #placement: Placement | undefined
  readonly #table: CommandTable = allCommands()
  readonly #turns: Turns
  readonly #listeners: Listeners
  readonly #connections: Connections
  readonly #rates: RateMeter
  #closing: Promise<void> | undefined

  constructor(options: ServerOptions, version: string, lua: WasmModule, placement: Placement | undefined) {
    const { clock, network, tls, log = () => {} } = options
    const limits = redisConfig.parse({ ...options.limits })
    const { index: shard = 0, count: shardCount = 1 } = placement?.numbering ?? {}
    this.clock = clock
    this.log = log
    this.tls = tls
    this.backup = options.backup
    this.verify = options.verify
    this.services = options.services ?? []
    this.shutdown = options.shutdown
    this.startedMs = clock.now()
    this.runId = options.runId ?? newRunId()
    this.isCluster = placement?.isCluster === true
    this.#version = version
    this.#hasOnlyOwnPort = options.hasOnlyOwnPort === true
    this.#placement = placement
    const registry =
      options.registry ?? new AccessRegistry(catalogueOf(this.commands()), { clients: { clock }, ...options.access })
    this.access = new Access({ registry, commands: this.commands(), clock, log })
    this.saves = new Saves(this.startedMs)
    this.timings = new Timings(clock, log, registry.requests.slowLog, shard, shardCount)
    this.scripts = new Scripts(lua, limits, log)
    const turns = new Turns({
      server: this,
      limits,
      placement,
      executor: new Executor(this.#table, log),
      endOfTurn: options.endOfTurn ?? network.afterDelivery ?? setImmediate,
      closed: (client) => this.#forget(client),
    })
    this.#turns = turns
    this.gate = turns.gate
    this.parts = new PartRunner(turns)
    this.pauses = new Pauses({ clock, limits, resume: (held) => turns.exchange.resume(held) })
    this.settings = settingsOf(this, limits, turns.shards)
    const shared = { access: this.access, stats: this.stats, clientCount: placement?.clientCount ?? new ClientCount() }
    const address = { host: options.host ?? '127.0.0.1', port: options.port }
    const accept = (connection: Connection): void => this.#connections.acceptClient(connection)
    const newParser = (): RequestParser => turns.newParser()
    this.#listeners = new Listeners({ ...shared, network, address, tls, limits, accept })
    this.#connections = new Connections({ ...shared, host: turns, clock, log, newParser, shard, shardCount })
    this.#rates = new RateMeter(clock, this.stats)
    this.#watchUsers()
  }

  #watchUsers(): void {
    closeOnChange(this.access.users, {
      sessions: () => this.sessions.values(),
      hasRevokedStream: (session) => this.#hasRevokedStream(session),
      endWait: (session) => this.#turns.router?.unblock(session as Client, true),
    })
  }

  #hasRevokedStream(session: Session): boolean {
    const { user } = session
    const lacks = (command: string): boolean => !user.isEnabled || !this.access.allowsAlways(user, command)
    const interests = this.#turns.shards.all.flatMap(({ changes }) => changes.interestsOf(session))
    return (
      interests.some((interest) => !user.isEnabled || !this.access.allowsWatch(user, interest)) ||
      (session.isMonitor && lacks('monitor')) ||
      (session.tracking?.isBroadcast === true && lacks('client|tracking'))
    )
  }

  async listen(sharedPort?: number): Promise<void> {
    await this.#listeners.open(sharedPort)
    this.#rates.start()
    this.#turns.router?.subscribers.start()
    this.#connections.start()
  }

  call(args: readonly LocalArgument[]): Promise<LocalReply> {
    return callLocally((connection) => this.#connections.acceptClient(connection, systemUser), args)
  }

  // ---- shards

  attach(source: ShardSource): RedisShard {
    return this.#turns.shards.add(source)
  }

  /**
   * Removes a shard from this server. Call it before the store changes between leader and follower, so that the commits
   * for pending replies are requested in the old role.
   */
  detach(shard: RedisShard): void {
    if (shard.isStopped) return
    const turns = this.#turns
    turns.shards.remove(shard)
    turns.isGated = false
    this.gate.requestCommits(this.clock.now())
    shard.blocking.endAll('role-change')
    for (const lane of this.#connections.lanes.values()) {
      if (lane.shard !== shard) continue
      turns.openTurn()
      this.message(lane, (reply) => reply.raw(Uint8Array.of(steppedDownByte)))
      lane.closeAfterReply()
    }
  }

  /** Gives the SCAN cursors of a shard that hands over to every server, this one included, since any may lead it next. */
  async handOverScans(shard: RedisShard): Promise<void> {
    const lanes = this.#turns.router?.lanes
    const positions = this.isCluster && shard.isLeader ? shard.scans.toHandOver() : []
    if (lanes === undefined || positions.length === 0) return
    for (const position of positions) this.inheritedScans.add(position)
    await sendScans(lanes, positions)
  }

  localShard(id: number): RedisShard | undefined {
    return this.#turns.shards.get(id)
  }

  /** Accepts a connection that forwards commands. A negative `shard` leaves it unbound to any shard. */
  acceptLane(connection: Connection, shard: number = this.#turns.shards.home.id): void {
    const bound = this.localShard(shard)
    if (shard >= 0 && bound === undefined) connection.destroy()
    else this.#connections.acceptLane(connection, bound)
  }

  closeLanes(): void {
    this.#turns.router?.lanes.close()
    if (this.isCluster) for (const lane of [...this.#connections.lanes.values()]) lane.disconnect()
  }

  get ledShards(): RedisShard[] {
    return this.#turns.shards.all.filter(({ isLeader }) => isLeader)
  }

  clusterMap(): ClusterMap {
    const alone = { shardCount: 1, workers: [{ shards: [0], address: this.address, id: this.runId }] }
    return this.#placement?.map() ?? mapOf(alone, SlotMap.even(1), 0)
  }

  // ---- the shard of the running command

  get shard(): RedisShard {
    return this.#turns.shard
  }

  get isGated(): boolean {
    return this.#turns.isGated
  }

  get blocking(): Blocking {
    return this.#turns.shard.blocking
  }

  get conditions(): Conditions {
    return this.#turns.shard.conditions
  }

  get memoryLimit(): MemoryLimit {
    return this.#turns.shard.memoryLimit
  }

  get notifications(): Notifications {
    return this.#turns.shard.notifications
  }

  get tracking(): Tracking {
    return this.#turns.shard.tracking
  }

  get changes(): ChangeStreams {
    return this.#turns.shard.changes
  }

  get snapshot(): ServerView['snapshot'] {
    return this.#turns.shard.source.snapshot
  }

  get debugStore(): ServerView['debugStore'] {
    return this.#turns.shard.source.debugStore
  }

  // ---- the server as a whole

  get bufferBytes(): number {
    return this.#turns.pool.takenBytes
  }

  get repliesWaitMs(): number {
    const { oldestMs } = this.gate
    return oldestMs === undefined ? 0 : Math.max(0, this.clock.now() - oldestMs)
  }

  get address(): Address {
    return this.#listeners.address
  }

  get hasOwnPort(): boolean {
    return this.#hasOnlyOwnPort || this.sharedAddress !== undefined
  }

  get sharedAddress(): Address | undefined {
    return this.#listeners.sharedAddress
  }

  get tlsAddress(): Address | undefined {
    return this.#listeners.tlsAddress
  }

  get sessions(): ReadonlyMap<number, Client> {
    return this.#connections.clients
  }

  get connections(): number {
    return this.sessions.size
  }

  get blockedClients(): number {
    const { shards, router } = this.#turns
    return shards.withPlaceholder.reduce((sum, { blocking }) => sum + blocking.count, router?.blockedClients ?? 0)
  }

  info(): ReturnType<ServerView['info']> {
    const stores = this.#turns.shards.all.flatMap(({ source }) => source.stats() ?? [])
    return { version: this.#version, store: totalsOf(stores) }
  }

  userKeys(): number {
    const { all } = this.#turns.shards
    return all.reduce(
      (sum, { source }) => sum + (source.hosted ? countUserKeys(source.hosted.store) : (source.stats()?.keysLive ?? 0)),
      0,
    )
  }

  commands(): Iterable<Command> {
    return commandsOf(this.#table)
  }

  resetStats(): void {
    Object.assign(this.stats, newStats())
    this.#rates.restart()
    for (const command of this.commands()) {
      command.calls = 0
      command.failures = 0
      command.rejections = 0
      command.durations = undefined
      command.timedCalls = 0
      command.nextTimedCall = 0
    }
  }

  families(machine: MachineResources): Family[] {
    return redisFamilies(this, machine)
  }

  defer(command: Command, call: ClientCall, until: Promise<unknown>, activity?: 'suspended' | 'loading'): void {
    const client = call.session
    client.lastCommand = command
    client.defer(call.arguments, activity)
    if (activity === 'loading') {
      if (client.reportsLoads) call.reply.raw(Uint8Array.of(loadingByte))
      this.#turns.loadAhead(client)
    }
    void until.then(() => this.#turns.exchange.release(client))
  }

  get laterCount(): number {
    return this.#turns.exchange.later.length
  }

  set laterCount(count: number) {
    this.#turns.exchange.later.length = count
  }

  later(run: () => void): void {
    this.#turns.exchange.add(run)
  }

  message(session: Session, encode: (reply: Reply) => void): void {
    this.#turns.exchange.message(session, encode)
  }

  get remoteSubscribers(): RemoteSubscribers | undefined {
    return this.#turns.router?.subscribers
  }

  #announce(session: Session, kind: CountedKind, name: string): void {
    const announced = this.#turns.router?.subscribers.announce(kind, name)
    if (announced !== undefined) this.gate.holdUntil(session as Client, announced)
  }

  announceMonitors(session: Session): void {
    this.#announce(session, 'monitors', '')
  }

  sendToMonitors(line: string): void {
    const targets = Array.from(this.monitors.elsewhere, (id) => this.#placement!.targetOf(id))
    this.#turns.router!.lanes.broadcast(
      (lane) => lane.sendWords([laneCommand, 'MONITORED', line], discardReply),
      targets,
    )
  }

  get ordersMessages(): boolean {
    return this.#turns.router?.messages.isOn === true
  }

  leadsSlot(slot: number): boolean {
    return this.#turns.router?.leadsSlot(slot) ?? true
  }

  sendToOtherWorkers({ kind, channel, message, slot }: Message): void {
    const { router, isGated, shard, limits, call } = this.#turns
    if (router === undefined) return
    const words = [kind === 'smessage' ? 'SPUBLISH' : 'PUBLISH', channel, latin1(message, 0, message.length)]
    router.lanes.backlog.notePublisher(call.session)
    const mark = slot === undefined ? undefined : [laneCommand, 'EVENT', String(slot)]
    const send = (): void =>
      router.lanes.broadcast((lane) => {
        if (mark !== undefined) lane.sendWords(mark, discardReply)
        lane.sendWords(words, discardReply)
      })
    if (isOn(limits, 'orderedEffects')) {
      if (!isGated) this.gate.hold(call.session as Client, noStore, 'quorum')
      this.gate.beforeReplies(isGated ? shard.owner : noStore, () => router.messages.publish(words, mark))
    } else if (isGated) this.gate.afterCommit(shard.owner, send)
    else send()
  }

  unblock(id: number, isError: boolean): boolean {
    const client = this.#connections.find(id)
    if (client?.isBlocked !== true) return false
    const shard = this.#turns.shards.withPlaceholder.find(({ blocking }) => blocking.isWaiting(client))
    if (shard === undefined) return this.#turns.router?.unblock(client, isError) ?? false
    this.later(() => shard.blocking.end(client, isError ? 'unblocked' : 'timeout'))
    return true
  }

  #forget(client: Client): void {
    for (const shard of this.#turns.shards.withPlaceholder) shard.forget(client)
    this.pauses.forget(client)
    this.channels.forget(client)
    this.monitors.forget(client)
    this.#connections.forget(client)
  }

  close(deadlineMs = closeDeadlineMsDefault): Promise<void> {
    this.#closing ??= this.#close(deadlineMs)
    return this.#closing
  }

  async #close(deadlineMs: number): Promise<void> {
    this.#rates.stop()
    this.#turns.router?.subscribers.stop()
    this.timings.stop()
    this.pauses.stop()
    for (const shard of this.#turns.shards.all) shard.stopBackgroundWork()
    await this.#listeners.close()
    const closed = this.#connections.close(deadlineMs)
    // A client that waits on another shard is closed without a reply, once that shard has confirmed that it popped nothing.
    // This repeats, because a command that is still on its way cannot be unblocked yet.
    let timer: Timer | undefined
    const unblock = (): void => {
      for (const client of this.sessions.values()) this.#turns.router?.unblock(client, true)
      timer = this.clock.after(unblockMs, unblock)
    }
    unblock()
    await closed
    timer?.cancel()
  }
}

/** Returns the run ID that INFO reports. Clients tell restarts and nodes apart by it. */
export function newRunId(): string {
  return Buffer.from(Uint32Array.from({ length: 5 }, realRandomUint32).buffer).toString('hex')
}
