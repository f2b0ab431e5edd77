/**
 * The component that gives a server its stored users before it listens, and follows the edits of its ACL file.
 *
 * A cluster node may have to listen before the record's shard has a leader. It then admits only its declared users, and
 * tells other clients to try again.
 */

import type { AccessRegistry, UserChange } from '@orbitkv/access'
import { second } from '@orbitkv/base'
import type { ClusterNode } from '@orbitkv/cluster'
import { everyAsync } from '@orbitkv/runtime'
import { stateOf } from '../../config/operator-file.ts'
import { cliErrors } from '../../errors.ts'
import { accessRegistry } from '../access.ts'
import { clusterOf } from '../cluster/handle.ts'
import type { Component, WorkerContext } from '../component.ts'
import { onReload } from '../reload.ts'
import { inheritedUsers, mayHaveRecord } from '../users/coordinator.ts'
import { usersService } from '../users/record.ts'
import { UserStore } from '../users/store.ts'
import { openHostRefusals } from '../verdict/access.ts'
import { revokedRefusals } from '../verdict/in-force.ts'
import type { PeerPorts } from '../workers/ports.ts'

export { sharePortMesh as share } from '../workers/ports.ts'

const pollMs = 2 * second
const earlyReadMsMax = 2 * second
const startReadMsMax = 10 * second

export function start(worker: WorkerContext, ports: PeerPorts): Component {
  const registry = worker.shared(accessRegistry)
  const node = clusterOf(worker)
  const store = new UserStore(worker, registry, ports)
  worker.host.register(usersService)
  registry.shared = store
  if (worker.index === 0) for (const { error } of revokedRefusals(worker.config, registry)) throw error
  const exposed = node !== undefined && registry.isOpenToAll ? openHostRefusals(worker.config) : []
  registry.awaitStored()
  // A standby copies its primary's data whether or not anybody can log in.
  const admitsNobody = (): boolean => registry.admitsNobody && !store.isStandby
  const catchUp = async (timeoutMs: number): Promise<void> => {
    const { isIncomplete } = registry.users
    await store.refresh(timeoutMs)
    // The start is refused late if it could not read the stored users.
    if (isIncomplete && admitsNobody()) return worker.fail(cliErrors.no_login())
    if (worker.index === 0) await store.settle()
  }
  return {
    async listen() {
      if (node === undefined) await store.refresh(startReadMsMax)
      else if (!mayHaveRecord(node) || (!store.isStandby && hasMajority(node, 1)))
        await store.refresh(earlyReadMsMax).catch(() => {})
      // The listeners refuse an open server themselves. A node may have to listen before it knows the stored users.
      if (exposed.length > 0 && !registry.isOpenToAll) throw cliErrors.undeclared_login({ setting: exposed[0].key })
      if (admitsNobody()) throw cliErrors.no_login()
      return {}
    },
    async joined() {
      // The health of the shard reports why it does not answer.
      if (node !== undefined && hasMajority(node, 0)) await store.refresh(startReadMsMax).catch(() => {})
      if (admitsNobody()) throw cliErrors.no_login()
      // The record changes only once nothing can refuse the start any more.
      if (worker.index === 0) await store.settle()
      // A single server is told of every change, so it only repeats a write that has failed.
      if (node !== undefined) keepCurrent(worker, node, () => catchUp(pollMs))
      else if (worker.index === 0) keepCurrent(worker, node, () => store.settle())
      if (worker.index === 0) followFile(worker, registry, store)
    },
  }
}

/** Whether more than half of the nodes are live, not counting `absent` of them. Otherwise waiting for a shard is in vain. */
function hasMajority({ client }: ClusterNode, absent: number): boolean {
  const members = [...client.metadata.all('nodes').values()].filter(({ state }) => state !== 'removed').length
  return 2 * (client.metadata.all('live').size - absent) > Math.max(members, client.config.size)
}

function keepCurrent(worker: WorkerContext, node: ClusterNode | undefined, catchUp: () => Promise<void>): void {
  const registry = worker.shared(accessRegistry)
  const poll = (): Promise<void> => catchUp().catch(() => {})
  const timer = everyAsync(worker.clock, pollMs, poll)
  worker.onStop(() => timer.cancel())
  if (node === undefined) return
  if (registry.users.isIncomplete) void poll()
  const stateOfCluster = (): string => `${mayHaveRecord(node)} ${inheritedUsers(node)}`
  let last = stateOfCluster()
  const unsubscribe = node.onChange(() => {
    if (last !== stateOfCluster()) void poll()
    last = stateOfCluster()
  })
  worker.onStop(unsubscribe)
}

/** Applies the ACL file at a reload, and once it has been the same at two polls, so that a half-written one is not applied. */
function followFile(worker: WorkerContext, { file, audit }: AccessRegistry, store: UserStore): void {
  if (file === undefined) return
  const { clock, logger } = worker
  const load = async (protocol: 'signal' | 'file'): Promise<void> => {
    let changes: UserChange[]
    try {
      changes = await store.reload()
    } catch (error) {
      return logger.log('warn', 'cannot reload the users; the previous ones stay in use', error)
    }
    for (const change of changes)
      audit.record({ event: 'user', protocol, user: '', address: '', ...change, outcome: 'ok' }, clock.now())
    if (protocol === 'signal' || changes.length > 0)
      logger.tell('info', 'reloaded the users', { file: file.path, changed: changes.length })
  }
  onReload(worker, () => void load('signal'))
  let seen = ''
  let applied = ''
  const timer = everyAsync(clock, pollMs, async () => {
    const state = await stateOf(file.path)
    const isSteady = state === seen
    seen = state
    if (!isSteady || state === applied || state === 'pipe') return
    applied = state
    await load('file')
  })
  worker.onStop(() => timer.cancel())
}
