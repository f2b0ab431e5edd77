/** Reads and writes one key or record. A write never replaces a value that the user has not seen. */

import { ApiError, api, type ErrorBody } from './api.ts'
import { fromJson, type JsonBytes, toBase64, toJson } from './bytes.ts'
import type { Draft } from './drafts.ts'

export interface Entry {
  readonly key: JsonBytes
  readonly value?: JsonBytes
  readonly type: string
  readonly size: number
  readonly revision: number
  readonly expiresAt?: number
  /** Only in histories. */
  readonly time?: number
  readonly deletedIn?: number
  /** Only in a page of an index, where `key` is the index entry. */
  readonly keyOffset?: number
}

export interface Address {
  readonly key: Uint8Array
  readonly keyspace?: { readonly name: string; readonly keyCodec: string }
}

export type Base = Pick<Draft, 'revision' | 'known'>

/** An expiry gives a key a new revision and leaves its value, so a write follows this many such changes. */
const attemptsMax = 3

export async function read(address: Address): Promise<Entry | null> {
  return (await run<{ entry: Entry | null }>(address, { op: 'get' })).entry
}

export function baseOf(entry: Entry | null | undefined): Base {
  return { revision: entry?.revision ?? 0, known: [contentOf(entry)] }
}

export function contentOf(entry: Entry | null | undefined): string | null {
  return entry?.value === undefined ? null : toBase64(fromJson(entry.value))
}

export function isConflict(error: ApiError | undefined): boolean {
  return error?.code === 'store.conflict'
}

/** Whether a write that has failed in this way may have taken effect. */
export function isInDoubt({ status }: ApiError): boolean {
  return status === 0 || status >= 500
}

/** Stores a value, or deletes the key if there is none, and resolves to the key's revision. It keeps the lease, and the expiry unless `ttl` is given. */
export async function write(address: Address, base: Base, value?: Uint8Array, ttl?: number): Promise<number> {
  const operation = value === undefined ? { op: 'delete' } : { op: 'put', value: toJson(value), keepExpiry: true, ttl }
  for (let attempt = 1, ifRevision = base.revision; ; attempt++) {
    try {
      return (await run<{ revision?: number }>(address, { ...operation, ifRevision })).revision ?? 0
    } catch (failure) {
      const error = failure as ApiError
      if (!isConflict(error) && !isInDoubt(error)) throw error
      const found = await read(address).catch(() => Promise.reject(error))
      const isWanted = contentOf(found) === (value === undefined ? null : toBase64(value))
      const revision = found?.revision ?? 0
      if (isWanted && revision !== ifRevision && (isInDoubt(error) || value === undefined)) return revision
      if (isInDoubt(error) || attempt === attemptsMax || !base.known.includes(contentOf(found))) throw error
      ifRevision = revision
    }
  }
}

/** A batch carries the key in its body, where any bytes survive. */
async function run<Result>({ key, keyspace }: Address, operation: object): Promise<Result> {
  const operations = [{ ...operation, key: toJson(key), keyspace }]
  const [result] = (await api<{ results: (Result & { error?: ErrorBody })[] }>('v1/batch', { operations })).results
  if (result.error !== undefined) throw new ApiError(result.error)
  return result
}
