/** A program of 0.8.0 that implements the types of keyspaces. Most of this test is that it compiles. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  asDatabase,
  type Database,
  type DatabaseKeyspace,
  type DatabaseKeyspaceReads,
  type EmbeddedKeyspace,
  type KeyspacePutOptions,
  open,
  u32,
  utf8,
} from 'orbitkv'
import type { ClientKeyspace } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'

type Reads = 'get' | 'getAsync' | 'getMany' | 'has' | 'range' | 'rangeAsync' | 'index'
type Writes = 'put' | 'delete' | 'batch' | 'merge' | 'increment' | 'clear' | 'dropIndex'
type Others = 'name' | 'count' | 'page' | 'watch'
type Members = Reads | Writes | Others

/** What a program's own keyspace has: the members of 0.8.0, in its views too. */
type Own<Space extends DatabaseKeyspace<string, number>> = Pick<Space, Members> & {
  at(snapshot: Parameters<Space['at']>[0]): Omit<ReturnType<Space['at']>, 'getEntry'>
  in(tx: Parameters<Space['in']>[0]): Omit<ReturnType<Space['in']>, 'getEntry'>
}
type Counts = DatabaseKeyspace<string, number>
type Embedded = EmbeddedKeyspace<string, number>
type Remote = ClientKeyspace<string, number>

export const implementations = {
  ofAnyPlace: (own: Own<Counts>): Counts => own,
  ofStore: (own: Omit<Embedded, 'getEntry' | 'at' | 'in'> & Own<Embedded>): Embedded => own,
  ofClient: (own: Omit<Remote, 'getEntry' | 'at' | 'in'> & Own<Remote>): Remote => own,
  ofView: (own: Pick<Counts, Reads>): DatabaseKeyspaceReads<string, number, never> => own,
  ofPut: (own: Record<'ttl' | 'lease' | 'ifRevision', number>): Required<KeyspacePutOptions> => ({
    ...own,
    durability: 'none',
    ifAbsent: false,
  }),
}

test('a merge takes and gives the types that a program has declared', async (t) => {
  const db: Database = asDatabase(await open(temporaryFolder(t).path, { durability: 'none', reserveBytes: 0 }))
  const counts = db.keyspace('counts', { key: utf8, value: u32 })
  const change: Parameters<Counts['merge']>[1] = (count = 0) => count + 1
  const next: number | undefined = change(await counts.merge('a', change))
  assert.equal(next, 2)
  await db.close()
})
