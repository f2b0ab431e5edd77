/** Connects the user registry to a cluster node. */

import type { AccessRegistry, SharedUsers } from '@orbitkv/access'
import type { ClusterNode } from '@orbitkv/cluster'
import type { WorkerContext } from '../component.ts'

const usersDocument = 'users'

/**
 * Shares the ACL users across the cluster through the coordinator. Each node uses its configured users until a user is
 * first changed. From then on, the coordinator's copy replaces them.
 */
export function shareInCluster(registry: AccessRegistry, node: ClusterNode, worker: WorkerContext): SharedUsers {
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
  const refreshWorkers = node.workers.gather<void, void>('users', () => node.client.metadata.refresh())
  return {
    read: async () => node.shared.read(usersDocument),
    async swap(text, version) {
      const isSwapped = await node.shared.swap(usersDocument, text, version)
      // Refresh all workers now, since the client's next connection may reach any of them. One that does not respond
      // catches up later, as other nodes do.
      if (isSwapped && node.workers.count > 1) await refreshWorkers().catch(() => {})
      return isSwapped
    },
  }
}
