/** Stores what each access token grants, under the token's digest. Spec: docs/formats/kv-tokens-v1.md */

import { copyValue, deleteChange, engineErrors, keyspaceTable, putChange, readHistories } from '@orbitkv/engine'
import { slotCount } from '@orbitkv/routing'
import type { ShardOwner } from '@orbitkv/store'
import type { TokenRequest } from './messages.ts'
import { append } from './writes.ts'

export const tokenKeyspace = keyspaceTable.kv.tokens
const formatVersion = 1

export interface StoredGrant {
  readonly grant: string
  /** Milliseconds until the token expires. A duration does not depend on the clock of the node that asks. */
  readonly leftMs: number
}

export function slotOfToken(digest: Uint8Array): number {
  return (digest[0]! * 256 + digest[1]!) % slotCount
}

/** Every action is idempotent. */
export function runTokenRequest(owner: ShardOwner, request: TokenRequest): StoredGrant | undefined {
  const slot = slotOfToken(request.digest)
  const key = Buffer.concat([Buffer.of(slot >> 8, slot), request.digest])
  const record = owner.get(tokenKeyspace, key, 0, key.length)
  if (request.action === 'put' && record === undefined) {
    const value = Buffer.concat([Buffer.of(formatVersion), Buffer.from(request.grant)])
    append(owner, [putChange(tokenKeyspace, key, value, { expiresAt: owner.now() + request.ttl })])
  }
  if (request.action === 'delete' && record !== undefined) append(owner, [deleteChange(tokenKeyspace, key)])
  if (request.action !== 'get' || record === undefined) return undefined
  const value = Buffer.from(copyValue(record))
  if (value[0] !== formatVersion)
    throw engineErrors.newer_format({ path: 'a token', found: value[0], known: formatVersion })
  const { revision, expiresAt } = record
  // The writes that a restore or a recovery has lost may have revoked the token.
  if (readHistories(owner).some((start) => !start.keepsPositions && start.revision > revision)) return undefined
  return { grant: value.toString('utf8', 1), leftMs: expiresAt - owner.now() }
}
