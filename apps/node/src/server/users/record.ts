/** The service that keeps the record of the stored users, on the shard that owns its slot. Spec: docs/formats/users-v1.md */

import type { UsersVersion } from '@orbitkv/access'
import { hasCode, KiB } from '@orbitkv/base'
import {
  type At,
  copyValue,
  deleteChange,
  engineErrors,
  keyspaceTable,
  latest,
  published,
  putChange,
} from '@orbitkv/engine'
import type { CallOptions, Router } from '@orbitkv/routing'
import type { Service, ServiceDefinition, Shard } from '@orbitkv/shard'

const serviceName = 'users'
const keyspace = keyspaceTable.kv.users
const slot = 0
const formatVersion = 1
const headerBytes = 5
/** The record is stored in parts, because it may exceed the store's largest value. */
const partBytesMax = 16 * KiB
const outOfSpace = ['engine.full', 'engine.store_full', 'engine.index_full', 'store.cache_full']

type Request =
  | { readonly kind: 'read'; readonly knownVersion: number }
  | { readonly kind: 'swap'; readonly next: UsersVersion; readonly expectedVersion: number }

export const usersService: ServiceDefinition = {
  name: serviceName,
  onFollowers: true,
  start: (shard): Service<Request> => ({
    isRead: ({ kind }) => kind === 'read',
    isRestartable: () => true,
    call(request, { consistency }) {
      const at = consistency === 'strong' ? latest : published
      if (request.kind === 'swap') return swap(shard, [...partsIn(shard, at)], request)
      const [first] = partsIn(shard, at)
      const isKnown =
        first !== undefined && first.length >= headerBytes && first.readUInt32BE(1) === request.knownVersion
      return isKnown ? { text: '', version: request.knownVersion } : decode([...partsIn(shard, at)])
    },
  }),
}

/** Resolves to undefined if there is no record. The text is left out if the record is at `knownVersion`. */
export async function readRecord(
  router: Router,
  knownVersion: number,
  options: CallOptions,
): Promise<UsersVersion | undefined> {
  const request: Request = { kind: 'read', knownVersion }
  return (await router.callSlot<UsersVersion | undefined>(slot, serviceName, request, { ...options, idempotent: true }))
    .value
}

/** What a registry may receive of a store that has no record. */
export const noRecord: UsersVersion = { text: '', version: 0 }

export function recordIn(store: Shard['store']): UsersVersion | undefined {
  return decode([...partsIn({ store }, published)])
}

export async function swapRecord(router: Router, next: UsersVersion, expectedVersion: number): Promise<boolean> {
  const request: Request = { kind: 'swap', next, expectedVersion }
  return (await router.callSlot<boolean>(slot, serviceName, request, { idempotent: true })).value
}

function keyOf(part: number): Buffer {
  const key = Buffer.alloc(6)
  key.writeUInt16BE(slot)
  key.writeUInt32BE(part, 2)
  return key
}

function* partsIn({ store }: Pick<Shard, 'store'>, at: At): Iterable<Buffer> {
  for (let part = 0; ; part++) {
    const key = keyOf(part)
    const record = store.owner.get(keyspace, key, 0, key.length, at)
    if (record === undefined) return
    yield Buffer.from(copyValue(record))
  }
}

function decode(parts: readonly Buffer[]): UsersVersion | undefined {
  if (parts.length === 0) return undefined
  const value = Buffer.concat(parts)
  if (value[0] !== formatVersion)
    throw engineErrors.newer_format({ path: 'the record of users', found: value[0], known: formatVersion })
  return { text: value.toString('utf8', headerBytes), version: value.readUInt32BE(1) }
}

/** A change of users is synced whatever the store's durability. */
function swap(
  shard: Shard,
  parts: readonly Buffer[],
  { next, expectedVersion }: Extract<Request, { kind: 'swap' }>,
): boolean | Promise<boolean> {
  const found = decode(parts)
  const isRepeated = found?.version === next.version && found.text === next.text
  if (!isRepeated && (found?.version ?? 0) !== expectedVersion) return false
  if (!isRepeated) write(shard, next, parts.length)
  return shard.sync().then(() => true)
}

function write({ store }: Shard, { text, version }: UsersVersion, oldPartCount: number): void {
  const { owner } = store
  const value = Buffer.concat([Buffer.of(formatVersion, 0, 0, 0, 0), Buffer.from(text)])
  value.writeUInt32BE(version, 1)
  const partBytes = Math.min(partBytesMax, store.valueBytesMax)
  const changes = Array.from({ length: Math.max(oldPartCount, Math.ceil(value.length / partBytes)) }, (_, part) => {
    const bytes = value.subarray(part * partBytes, (part + 1) * partBytes)
    return bytes.length === 0 ? deleteChange(keyspace, keyOf(part)) : putChange(keyspace, keyOf(part), bytes)
  })
  owner.endBatch()
  try {
    owner.write(changes)
  } catch (error) {
    // The user who has filled the store must be revocable.
    if (!outOfSpace.some((code) => hasCode(error, code))) throw error
    owner.writeHousekeeping(changes)
  }
  owner.endBatch()
}
