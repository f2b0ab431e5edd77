/** Defines which operations of the etcd API are written to the audit log, and how. */

import type { AuditEvent } from '@orbitkv/access'

export const protocol = 'etcd'
export const audited: Readonly<Record<string, AuditEvent['event']>> = {
  authenticate: 'login',
  authEnable: 'user',
  authDisable: 'user',
  userAdd: 'user',
  userDelete: 'user',
  userChangePassword: 'user',
  userGrantRole: 'user',
  userRevokeRole: 'user',
  roleAdd: 'user',
  roleDelete: 'user',
  roleGrantPermission: 'user',
  roleRevokePermission: 'user',
  alarm: 'admin',
  beginSnapshot: 'admin',
  defragment: 'admin',
  moveLeader: 'admin',
}

/** The fields of a request that identify its subject in the audit log. */
export interface Described {
  readonly name?: string
  readonly user?: string
  readonly role?: string
  readonly action?: string
  readonly alarm?: string
  readonly targetID?: bigint
  readonly key?: Uint8Array
  readonly range_end?: Uint8Array
  readonly perm?: Described & { readonly permType: string }
}

const revocations = ['authEnable', 'userDelete', 'userRevokeRole', 'roleDelete', 'roleRevokePermission']

export function changesUsers(operation: string): boolean {
  return audited[operation] === 'user'
}

/** Such a change is refused unless it is on record. */
export function isGrant(operation: string): boolean {
  return changesUsers(operation) && !revocations.includes(operation)
}

export function describe(
  operation: string,
  request: unknown,
): Pick<AuditEvent, 'protocol' | 'event' | 'action' | 'target'> {
  const event = audited[operation] ?? 'login'
  const action = operation === 'beginSnapshot' ? 'Snapshot' : operation.replace(/^./, (first) => first.toUpperCase())
  if (event === 'login') return { protocol, event, action }
  const { name, user, role, action: verb, alarm, targetID, perm } = request as Described
  const range = perm ?? (request as Described)
  const keys = [range.key, range.range_end].map((key) => key?.length && JSON.stringify(Buffer.from(key).toString()))
  const target = [user, name, role, verb, alarm, targetID?.toString(16), perm?.permType, ...keys]
    .filter(Boolean)
    .join(' ')
  return { protocol, event, action, ...(target !== '' && { target }) }
}
