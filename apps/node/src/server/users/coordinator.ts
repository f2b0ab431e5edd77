/**
 * What a cluster's coordinator says about users. Spec: docs/formats/users-v1.md
 *
 * Its document `users` is a mark that the store may hold some, so that a node without it need not wait for a shard. Up to
 * cluster version 8 it held the users themselves. Those are in force until the store's first record takes them over.
 */

import type { AccessRegistry } from '@orbitkv/access'
import type { ClusterNode } from '@orbitkv/cluster'
import { cliErrors } from '../../errors.ts'

const document = 'users'
/** It is an ACL text that admits nobody, because a standby of cluster version 8 would copy and apply it. */
const mark = '# The users are in the store.\nuser default off'
const namesShownMax = 100

/** False only if the store certainly has no record. A copied or recovered cluster may have one without the mark. */
export function mayHaveRecord({ shared, client }: ClusterNode): boolean {
  const { seed, recoveries = 0 } = client.config
  return shared.read(document) !== undefined || seed !== undefined || recoveries > 0
}

export function isMarked({ shared }: ClusterNode): boolean {
  return shared.read(document)?.text === mark
}

/** The ACL text that cluster version 8 left in the coordinator, or ''. */
export function inheritedUsers(node: ClusterNode): string {
  return isMarked(node) ? '' : (node.shared.read(document)?.text ?? '')
}

/** The ACL text of the stored users while the store has no record. A recovery that has lost the record must not open the cluster. */
export function usersWithoutRecord(node: ClusterNode): string {
  return isMarked(node) && node.client.config.recoveries ? mark : inheritedUsers(node)
}

export async function markUsers(node: ClusterNode): Promise<void> {
  // The swap loses only to another node that writes the mark.
  if (!isMarked(node)) await node.shared.swap(document, mark, node.shared.read(document)?.version ?? 0)
}

/** Throws if this node's configuration would replace or bring back a user that is in force otherwise. */
export function assertDeclaredAgree(node: ClusterNode, { declared, users }: AccessRegistry): void {
  const text = inheritedUsers(node)
  if (text === '') return
  const inForce = users.parse(text)
  const differing = [...declared].filter(([name, line]) => inForce.get(name) !== line).map(([name]) => name)
  if (differing.length > 0) throw cliErrors.users_differ({ users: differing.slice(0, namesShownMax).join(' ') })
}
