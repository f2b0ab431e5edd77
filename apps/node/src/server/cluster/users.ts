/** Connects the user registry to a cluster node. */

import type { AccessRegistry, SharedUsers } from '@orbitkv/access'
import { hasCode, KiB, OrbitError, second } from '@orbitkv/base'
import type { ClusterNode } from '@orbitkv/cluster'
import { clusterVersions } from '@orbitkv/routing'
import type { WorkerContext } from '../component.ts'
import { nodeWarnings, type Warning } from '../monitoring/warnings.ts'
import { clusterHandle } from './handle.ts'
import { digestOf, SavedUsers } from './saved-users.ts'

export const usersDocument = 'users'
/** Grants must leave this much of etcd's limit on a request, since a revocation such as `-get` lengthens the text too. */
const revocationBytes = 128 * KiB
/** Shorter texts are far below that limit. */
const testedLengthMin = 64 * KiB
const fileTooLarge = 'the ACL file is too large to share; to change a user, edit it and restart each node'
const regionsDiffer =
  "the primary's configured users differ from this standby's; to copy them, run ACL SETUSER default on the primary"
const digestMethod = 'users-digest'
const compareMs = 10 * second

/**
 * Shares the ACL users across the cluster through the coordinator. Each node uses its configured users until a user is
 * first changed. From then on, the coordinator's copy replaces them.
 */
export function shareInCluster(registry: AccessRegistry, node: ClusterNode, worker: WorkerContext): SharedUsers {
  const { region, lastVersion } = worker.shared(clusterHandle)
  const saves = new SavedUsers(node, worker, registry.file)
  if (worker.index === 0 && lastVersion === clusterVersions.fifth)
    saves.migrate(node.shared.read(usersDocument)?.text ?? registry.current.text)
  let digest = ''
  let digestedVersion = -1
  const receive = (): void => {
    const users = node.shared.read(usersDocument)
    if (users !== undefined) registry.receive(users)
    if (worker.index === 0) saves.noticeSave()
    const version = users?.version ?? 0
    if (version === digestedVersion) return
    digestedVersion = version
    digest = digestOf(registry.current.text)
    region?.setConfiguredUsers(digest)
    if (worker.index === 0) saves.noteStored(users === undefined ? '' : digest)
  }
  receive()
  node.handle(digestMethod, async () => digest)
  if (worker.index === 0) {
    const ofRegion = async (): Promise<Warning[]> =>
      region?.hasOtherUsers ? [{ kind: 'users', text: regionsDiffer }] : []
    worker.shared(nodeWarnings).sources.push(
      compareWithNeighbour(node, worker, () => digest),
      ofRegion,
    )
  }
  const unsubscribe = node.onChange(() => {
    try {
      receive()
    } catch (error) {
      // Stop the server, which is safer than serving with outdated permissions.
      worker.fail(error as Error)
    }
  })
  worker.onStop(unsubscribe)
  const assertRoom = async (text: string, spareBytes: number): Promise<void> => {
    if (text.length < testedLengthMin) return
    await node.client.metadata.assertRoom(`shared/${usersDocument}`, { text, sequence: 0 }, spareBytes)
  }
  if (worker.index === 0 && node.shared.read(usersDocument) === undefined) {
    assertRoom(registry.current.text, 0).catch((error: unknown) => {
      if (hasCode(error, 'coordinator.too_large')) worker.logger.log('warn', fileTooLarge, error)
    })
  }
  const refreshWorkers = node.workers.gather<void, void>('users', () => node.client.metadata.refresh())
  return {
    saves,
    read: async () => node.shared.read(usersDocument),
    async swap(text, version) {
      await region?.assertKeeps(usersDocument, text)
      const isGrant = grantsLength(text) > grantsLength(registry.current.text)
      await assertRoom(text, isGrant ? revocationBytes : 0).catch((error: unknown) => {
        // The file is in force until the first change has been stored.
        if (version > 0 || !hasCode(error, 'coordinator.too_large')) throw error
        const remedy = `${fileTooLarge}, or raise etcd's --max-request-bytes`
        throw new OrbitError('coordinator.too_large', { retry: 'no', text: remedy }, (error as OrbitError).details)
      })
      const isSwapped = await node.shared.swap(usersDocument, text, version)
      // Refresh all workers now, since the client's next connection may reach any of them. One that does not respond
      // catches up later, as other nodes do.
      if (isSwapped && node.workers.count > 1) await refreshWorkers().catch(() => {})
      return isSwapped
    },
  }
}

/**
 * Until the coordinator has users, each node has its own. If any two differ, so do two neighbours in the ring of the live
 * nodes, and it is enough that each asks the next.
 */
function compareWithNeighbour(
  node: ClusterNode,
  { clock }: WorkerContext,
  digest: () => string,
): () => Promise<Warning[]> {
  let warnings: Warning[] = []
  let dueMs = 0
  return async () => {
    if (node.shared.read(usersDocument) !== undefined) return []
    const live = [...node.client.metadata.all('live').keys()].sort()
    const other = live[(live.indexOf(node.nodeId) + 1) % live.length]
    if (other === undefined || other === node.nodeId) return []
    if (clock.monotonic() < dueMs) return warnings
    dueMs = clock.monotonic() + compareMs
    // A node that is starting, or has not been upgraded yet, gives no answer.
    const theirs = await node.callNode<string>(other, digestMethod).catch(digest)
    const text = `its configured users differ from those of node ${other}; give all nodes the same redis.requirepass and ACL file, or run ACL SETUSER default on the node whose users are right`
    warnings = theirs === digest() ? [] : [{ kind: 'users', text }]
    return warnings
  }
}

/** The length of the users' text without the rules that only take rights away. */
function grantsLength(text: string): number {
  return text.replace(/ (off|-\S+|reset\w+|(skip-)?sanitize-payload)(?!\S)/g, '').length
}
