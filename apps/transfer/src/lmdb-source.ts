/**
 * Reads an LMDB environment: a directory with data.mdb, or that file itself. Format 1 (LMDB 0.9) is read by lmdb-v1.ts,
 * and format 2 by the `lmdb` package. Keys and values are copied as bytes. The records in the main database that
 * describe named databases are skipped.
 */

import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { OrbitError } from '@orbitkv/base'
import { cliErrors } from './errors.ts'
import type { FolderSource, SourceEntry } from './folder-source.ts'
import { LmdbV1File } from './lmdb-v1.ts'
import { loadPeer } from './peers.ts'
import { pageBytesMax, pageEntriesMax } from './targets/target.ts'

/** LMDB's magic number. It follows the page header, which has 16 bytes in format 1 and 24 in format 2. */
const magic = 0xbeefc0de
const magicAt = { 1: 16, 2: 24 } as const
/** LMDB 0.9.90 and later write format 2. */
const format2Patch = 90
/** The offsets of the page size and of the main database's flags, in each of the two meta pages of format 2. */
const [pageBytesAt, mainFlagsAt] = [48, 100]
/** The size of the record that describes a named database, and the offset of the flags in it. */
const [namedBytes, namedFlagsAt] = [48, 4]
/**
 * The database flag for the `useVersions` option of the `lmdb` package, and the size of the version that this option
 * puts before each value.
 */
const [versionsFlag, versionBytes] = [0x100, 8]
const incompatible = -30784
const asBytes = { keyEncoding: 'binary', encoding: 'binary' } as const

interface Database {
  readonly count: number
  readonly hasVersions: boolean
  entries(after: Uint8Array | undefined): Iterable<SourceEntry>
}

interface Environment {
  readonly transaction: string
  readonly named: readonly string[]
  /** Returns the named database, or the main one if `name` is undefined. */
  database(name: string | undefined): Database
  /** Whether the data changed after opening, so that reads may be inconsistent. */
  hasChanged(): boolean
  close(): Promise<void>
}

/**
 * Opens one database of an LMDB environment for import. Errors: `cli.not_that_source`, `cli.source_failed`,
 * `cli.no_such_database`, `cli.peer_missing`.
 */
export async function openLmdb(name: string, path: string, database: string | undefined): Promise<FolderSource> {
  const refuse = (problem: string) => cliErrors.not_that_source({ source: name, kind: 'an LMDB environment', problem })
  const isFile = !statSync(path).isDirectory()
  let fd: number
  try {
    fd = openSync(isFile ? path : join(path, 'data.mdb'), 'r')
  } catch (error) {
    throw refuse(`data.mdb cannot be read (${(error as NodeJS.ErrnoException).code})`)
  }
  let environment: Environment | undefined
  const close = async () => {
    await environment?.close()
    closeSync(fd)
  }
  try {
    const head = readAt(fd, 0)
    if (head.readUInt32LE(magicAt[1]) === magic) environment = openFormat1(fd)
    else if (head.readUInt32LE(magicAt[2]) === magic) environment = await openFormat2(fd, path, isFile)
    else throw refuse('data.mdb has no LMDB header')
    if (database !== undefined && !environment.named.includes(database))
      throw cliErrors.no_such_database({ source: name, database, databases: environment.named.join(', ') || 'none' })
    return sourceOf(name, environment, database, close)
  } catch (error) {
    await close()
    throw failure(name, error)
  }
}

function sourceOf(
  name: string,
  environment: Environment,
  wanted: string | undefined,
  close: () => Promise<void>,
): FolderSource {
  const database = environment.database(wanted)
  const others = environment.named.filter((other) => other !== wanted)
  const mainCount = environment.database(undefined).count - environment.named.length
  const assertUnchanged = (): void => {
    if (!environment.hasChanged()) return
    const reason = 'it was written to during the import (start over with --restart on an idle copy)'
    throw cliErrors.source_failed({ source: name, reason })
  }
  return {
    name,
    state: `transaction ${environment.transaction}`,
    total: wanted === undefined ? mainCount : database.count,
    notes: [
      ...others.map((other) => `not imported: the named database ${other} (--database ${other})`),
      ...(wanted !== undefined && mainCount > 0 ? ['not imported: the main database'] : []),
      ...(database.hasVersions ? ['not imported: the version numbers of useVersions'] : []),
    ],
    async *pages(after) {
      try {
        for (const page of pagesOf(database, after)) {
          assertUnchanged()
          yield page
        }
      } catch (error) {
        assertUnchanged()
        throw failure(name, error)
      }
    },
    progressAfter: async (_key, records) => records,
    close,
  }
}

function* pagesOf({ entries, hasVersions }: Database, after: Uint8Array | undefined): Generator<SourceEntry[]> {
  let page: SourceEntry[] = []
  let pageBytes = 0
  let last: Uint8Array | undefined
  for (const { key, value } of entries(after)) {
    const isRepeated = last !== undefined && Buffer.compare(last, key) === 0
    if (isRepeated) page.push({ key, value, problem: 'the key has several values (dupSort); only the first is stored' })
    else page.push({ key, value: hasVersions ? value.subarray(versionBytes) : value })
    last = key
    pageBytes += key.length + value.length
    if (page.length < pageEntriesMax && pageBytes < pageBytesMax) continue
    yield page
    page = []
    pageBytes = 0
  }
  if (page.length > 0) yield page
}

function openFormat1(fd: number): Environment {
  const file = new LmdbV1File(fd)
  const trees = new Map<string, Buffer>()
  for (const { key, value, isDatabase } of file.entries(file.main)) if (isDatabase) trees.set(key.toString(), value)
  return {
    transaction: String(file.openedAt),
    named: [...trees.keys()],
    database(name) {
      const tree = name === undefined ? file.main : (trees.get(name) as Buffer)
      return {
        count: LmdbV1File.entryCount(tree),
        hasVersions: false,
        // A database may have a custom key order, so `after` is found by a linear scan.
        *entries(after) {
          let isReached = after === undefined
          for (const entry of file.entries(tree)) {
            if (after !== undefined && entry.key.equals(after)) isReached = true
            else if (isReached && !entry.isDatabase) yield entry
          }
        },
      }
    },
    hasChanged: () => file.transaction() !== file.openedAt,
    close: async () => undefined,
  }
}

async function openFormat2(fd: number, path: string, noSubdir: boolean): Promise<Environment> {
  const lmdb = await loadPeer('lmdb', 'importing from LMDB', () => import('lmdb'))
  // An `lmdb` package that was built for format 1 would crash on this file.
  if ((lmdb as unknown as { version: { patch: number } }).version.patch < format2Patch)
    throw new Error('it has data format 2, but the lmdb package was built with --use_data_v1')
  const first = readAt(fd, 0)
  const mainFlags =
    first.readUInt16LE(mainFlagsAt) | readAt(fd, first.readUInt32LE(pageBytesAt)).readUInt16LE(mainFlagsAt)
  const root = lmdb.open<Buffer, Buffer>({ path, noSubdir, readOnly: true, maxDbs: 1024, ...asBytes })
  const nameOf = (key: Buffer, value: Buffer) =>
    value.length === namedBytes && key.length > 1 && key.at(-1) === 0
      ? key.toString('utf8', 0, key.length - 1)
      : undefined
  const flagsByName = new Map<string | undefined, number>()
  for (const { key, value } of root.getRange({})) {
    const name = nameOf(key, value)
    if (name !== undefined) flagsByName.set(name, value.readUInt16LE(namedFlagsAt))
  }
  for (const name of flagsByName.keys()) {
    try {
      root.openDB(name as string, asBytes)
    } catch (error) {
      // MDB_INCOMPATIBLE means that this is an ordinary entry that only looks like a database record.
      if ((error as { code?: unknown }).code !== incompatible) throw error
      flagsByName.delete(name)
    }
  }
  return {
    transaction: String((root.getStats() as { lastTxnId: number }).lastTxnId),
    named: [...flagsByName.keys()] as string[],
    database(name) {
      const database = name === undefined ? root : root.openDB<Buffer, Buffer>(name, asBytes)
      return {
        count: (database.getStats() as { entryCount: number }).entryCount,
        hasVersions: ((flagsByName.get(name) ?? mainFlags) & versionsFlag) !== 0,
        entries: (after) =>
          database
            .getRange(after === undefined ? {} : { start: after, exclusiveStart: true })
            .filter(({ key, value }) => name !== undefined || !flagsByName.has(nameOf(key, value))),
      }
    },
    // The `lmdb` package reads inside a transaction, so concurrent writes cannot affect it.
    hasChanged: () => false,
    close: () => root.close(),
  }
}

function readAt(fd: number, offset: number): Buffer {
  const bytes = Buffer.alloc(128)
  readSync(fd, bytes, 0, bytes.length, offset)
  return bytes
}

function failure(source: string, error: unknown): unknown {
  return error instanceof OrbitError
    ? error
    : cliErrors.source_failed({ source, reason: (error as Error).message }, error)
}
