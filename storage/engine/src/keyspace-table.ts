/**
 * The number of every fixed keyspace, by the package that owns it. No other file declares one.
 *
 * Only the owner knows the layout of a keyspace's records, and the owner must delete them in the end. The numbers are
 * stored, so none may change or be reused. docs/formats/keyspaces-v1.md says what deletes each kind of record, and
 * tests/ageing checks it.
 */

import { assert } from '@orbitkv/base'
import type { Keyspace } from './contract.ts'

export const keyspaceTable = {
  /** Up to 31. The embedded API, the client and Redis database 0 share `data`. */
  store: { data: 0, expiry: 1, leases: 2, leased: 3, history: 4, epochs: 5, directory: 16 },
  /** From 32 to 159. A range has one keyspace for each database but the first. */
  redis: {
    elements: 32,
    markers: 33,
    generation: 34,
    databases: 35,
    otherKeys: { first: 65, last: 79 },
    otherElements: { first: 81, last: 95 },
    otherMarkers: { first: 97, last: 111 },
    otherGenerations: { first: 113, last: 127 },
  },
  etcd: { keys: 160, leases: 161, leased: 162, documents: 163, tokens: 164 },
  kv: { receipts: 288, lanes: 294, tokens: 295, users: 296 },
  transactions: { prepared: 289, decisions: 290, dependencies: 291 },
  shard: { ownership: 292 },
  actors: {
    states: 352,
    keys: 353,
    timers: 354,
    outbox: 355,
    inbox: 356,
    receipts: 357,
    events: 358,
    deadLetters: 359,
    directory: 360,
    due: 361,
    connections: 362,
    runs: 363,
    steps: 364,
    observations: 365,
    signals: 366,
    pages: 367,
    finishedRuns: 368,
    runIndex: 369,
  },
  records: { catalog: 384, records: 385 },
  orders: {
    instruments: 386,
    pagesV1: 387,
    outbox: 388,
    receipts: 389,
    events: 390,
    checkpoints: 391,
    index: 392,
    settings: 393,
    retired: 394,
    retiredIndex: 395,
  },
} as const

/** The lowest number of a named keyspace or index. Each store assigns those itself. */
export const namedKeyspaceMin = 1024

export type KeyspaceOwner = keyof typeof keyspaceTable
export type KeyspaceRange = { readonly first: Keyspace; readonly last: Keyspace }

export interface KeyspaceClaim<Owner = KeyspaceOwner> {
  readonly owner: Owner
  readonly name: string
}

export const fixedKeyspaces: ReadonlyMap<Keyspace, KeyspaceClaim> = claimsOf(keyspaceTable)

/** Turns a table inside out, and asserts that no two of its entries overlap. */
export function claimsOf<Owner extends string>(
  table: Record<Owner, Record<string, Keyspace | KeyspaceRange>>,
): Map<Keyspace, KeyspaceClaim<Owner>> {
  const claims = new Map<Keyspace, KeyspaceClaim<Owner>>()
  for (const owner of Object.keys(table) as Owner[]) {
    for (const [name, entry] of Object.entries(table[owner])) {
      const { first, last } = typeof entry === 'number' ? { first: entry, last: entry } : entry
      assert(last < namedKeyspaceMin, 'fixed keyspaces are below the named ones')
      for (let keyspace = first; keyspace <= last; keyspace++) {
        assert(!claims.has(keyspace), 'a keyspace has one owner')
        claims.set(keyspace, { owner, name })
      }
    }
  }
  return claims
}
