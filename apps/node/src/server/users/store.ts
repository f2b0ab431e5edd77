/**
 * Connects a worker's registry to the store's record, to the other workers and to the other nodes. Design: docs/decisions/connections.md
 *
 * Whoever changes the record sends it to every worker of every node before the command is answered. A node that misses that
 * reads the record at its next poll. Only worker 0 reads the ACL file again, and brings the record into line with it.
 */

import type { AccessRegistry, SharedUsers, UserChange, UsersVersion } from '@orbitkv/access'
import { Mutex, second } from '@orbitkv/base'
import type { ClusterNode } from '@orbitkv/cluster'
import type { Channel } from '@orbitkv/routing'
import { clusterHandle, clusterOf } from '../cluster/handle.ts'
import type { WorkerContext } from '../component.ts'
import { onEveryNode } from '../console/every-node.ts'
import { channelOver, type PeerPorts } from '../workers/ports.ts'
import { inheritedUsers, isMarked, markUsers, mayHaveRecord, usersWithoutRecord } from './coordinator.ts'
import { readRecord, swapRecord } from './record.ts'

type Message =
  | { readonly kind: 'record'; readonly record: UsersVersion }
  | { readonly kind: 'declare'; readonly text: string }
  | { readonly kind: 'reload' }

/** Outlasts a failover. */
const readMsMax = 10 * second

export class UserStore implements SharedUsers {
  readonly node: string
  readonly #worker: WorkerContext
  readonly #registry: AccessRegistry
  readonly #cluster: ClusterNode | undefined
  /** By worker. This worker's place is empty. */
  readonly #channels: (Channel<Message, unknown> | undefined)[]
  readonly #toEveryNode: (record: UsersVersion) => Promise<unknown>
  readonly #reloads = new Mutex()
  #inherited = ''
  #isFailing = false
  /** Whether a forced recovery or a promotion has left the store with an older record than this worker has. */
  #isAhead = false
  /** The last state that was found to be settled. Finding that takes time in proportion to the number of users. */
  #settled: Pick<AccessRegistry, 'version' | 'declared'> | undefined

  constructor(worker: WorkerContext, registry: AccessRegistry, ports: PeerPorts) {
    this.#worker = worker
    this.#registry = registry
    this.#cluster = clusterOf(worker)
    this.node = this.#cluster?.nodeId ?? ''
    this.#channels = Array.from(ports, (port) => port && channelOver(port, (message: Message) => this.#serve(message)))
    this.#toEveryNode = onEveryNode(worker, 'stored-users', (record: UsersVersion) =>
      this.#toEveryWorker({ kind: 'record', record }),
    )
  }

  get members(): string[] {
    const nodes = [...(this.#cluster?.client.metadata.all('nodes') ?? [])]
    return nodes.flatMap(([id, { state }]) => (state === 'removed' ? [] : id))
  }

  get isStandby(): boolean {
    const role = this.#worker.shared(clusterHandle).region?.record.role
    return role === 'standby' || role === 'promoting'
  }

  async read(): Promise<UsersVersion | undefined> {
    const found = await readRecord(this.#worker.router, 0, { timeoutMs: readMsMax })
    if (found === undefined) this.#inherit()
    return found
  }

  async swap(next: UsersVersion, expectedVersion: number): Promise<boolean> {
    const cluster = this.#cluster
    // The mark comes first, unless it would replace the only copy of the users.
    if (cluster !== undefined && expectedVersion === 0 && inheritedUsers(cluster) === '') await markUsers(cluster)
    if (!(await swapRecord(this.#worker.router, next, expectedVersion))) return false
    await this.#toEveryNode(next)
    return true
  }

  async reload(): Promise<UserChange[]> {
    const first = this.#channels[0]
    if (first !== undefined) return first.call({ kind: 'reload' }) as Promise<UserChange[]>
    return this.#declare(this.#registry.file!.read())
  }

  /** Applies the text of the ACL file on every worker. The record follows now if it can, and otherwise at a later `settle`. */
  #declare(text: string): Promise<UserChange[]> {
    return this.#reloads.run(async () => {
      const changes = this.#registry.declare(text)
      await Promise.all(this.#channels.map((channel) => channel?.call({ kind: 'declare', text })))
      await this.settle()
      return changes
    })
  }

  /** Reads the record, unless the coordinator shows that there is none. */
  async refresh(timeoutMs: number): Promise<void> {
    const cluster = this.#cluster
    const registry = this.#registry
    if (cluster !== undefined && !mayHaveRecord(cluster)) return this.#inherit()
    const consistency = this.isStandby ? 'eventual' : 'strong'
    const { version } = registry
    const found = await readRecord(this.#worker.router, version, { timeoutMs, consistency })
    this.#isAhead = (found?.version ?? 0) < version
    if (found !== undefined) registry.receive(found)
    // A standby copies the mark sooner than the record.
    else if (!(this.isStandby && isMarked(cluster!))) this.#inherit()
  }

  /** Brings the record into line with this node's declaration. A standby leaves that to its promotion. */
  async #settle(): Promise<void> {
    const cluster = this.#cluster
    const registry = this.#registry
    if (this.isStandby || registry.users.isIncomplete) return
    if (this.#isAhead) await registry.update(() => {})
    const { version, declared } = registry
    if (version !== this.#settled?.version || declared !== this.#settled.declared || version === 0) {
      if (registry.isSettled) this.#settled = { version, declared }
      else await registry.update(() => {})
    }
    if (cluster !== undefined && registry.version > 0) await markUsers(cluster)
  }

  /** Call it again until it has worked. It never rejects, and logs the first of a run of failures. */
  async settle(): Promise<void> {
    try {
      await this.#settle()
      this.#isFailing = false
    } catch (error) {
      if (!this.#isFailing) this.#worker.logger.log('warn', 'cannot record the declared users in the store yet', error)
      this.#isFailing = true
    }
  }

  #inherit(): void {
    const cluster = this.#cluster
    const text = cluster === undefined ? '' : usersWithoutRecord(cluster)
    if (this.#registry.users.isIncomplete || text !== this.#inherited) this.#registry.inherit(text)
    this.#inherited = text
  }

  async #toEveryWorker(message: Message): Promise<void> {
    await Promise.all([this.#serve(message), ...this.#channels.map((channel) => channel?.call(message))])
  }

  #serve(message: Message): unknown {
    if (message.kind === 'reload') return this.reload()
    if (message.kind === 'record') this.#registry.receive(message.record)
    else this.#registry.declare(message.text)
    return undefined
  }
}
