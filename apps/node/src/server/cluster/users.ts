/** Connects the user registry to a cluster node. */

import type { AccessRegistry, SharedUsers } from '@orbitkv/access'
import { hasCode, KiB, OrbitError } from '@orbitkv/base'
import type { ClusterNode } from '@orbitkv/cluster'
import type { WorkerContext } from '../component.ts'
import { clusterHandle } from './handle.ts'
import { digestOf, savesInCluster } from './saved-users.ts'

const usersDocument = 'users'
/** Grants must leave this much of etcd's limit on a request, since a revocation such as `-get` lengthens the text too. */
const revocationBytes = 128 * KiB
/** Shorter texts are far below that limit. */
const testedLengthMin = 64 * KiB
const fileTooLarge = 'the ACL file is too large to share; to change a user, edit it and restart each node'

/**
 * Shares the ACL users across the cluster through the coordinator. Each node uses its configured users until a user is
 * first changed. From then on, the coordinator's copy replaces them.
 */
export function shareInCluster(registry: AccessRegistry, node: ClusterNode, worker: WorkerContext): SharedUsers {
  const { region } = worker.shared(clusterHandle)
  region?.setConfiguredUsers(digestOf(registry.current.text))
  const configured = registry.users.default.hashes.join()
  const receive = (): void => {
    const users = node.shared.read(usersDocument)
    if (users !== undefined) registry.receive(users)
  }
  receive()
  if (configured !== '' && configured !== registry.users.default.hashes.join()) {
    worker.logger.log(
      'warn',
      'the configured password is ignored because the cluster stores its users; use CONFIG SET requirepass or ACL LOAD',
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
    saves: savesInCluster(node, worker),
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

/** The length of the users' text without the rules that only take rights away. */
function grantsLength(text: string): number {
  return text.replace(/ (off|-\S+|reset\w+|(skip-)?sanitize-payload)(?!\S)/g, '').length
}
