/**
 * A LevelDB directory, read through classic-level. Keys and values are copied as bytes, with their sublevel prefixes.
 *
 * LevelDB writes to any directory that it opens. So it opens a temporary one, with copies of the manifest and logs and
 * links to the tables, which it never modifies. Every file is verified first.
 */

import {
  access,
  constants,
  copyFile,
  link,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rm,
  symlink,
  writeFile,
} from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ClassicLevel } from 'classic-level'
import { cliErrors } from './errors.ts'
import type { FolderSource, SourceEntry } from './folder-source.ts'
import { readManifest, verifyLog, verifyTable } from './level-files.ts'
import { pathExists } from './path-exists.ts'
import { loadPeer } from './peers.ts'
import { pageBytesMax, pageEntriesMax } from './targets/target.ts'

type Level = ClassicLevel<Uint8Array, Uint8Array>

const firstKey = new Uint8Array(0)
/**
 * An upper bound for estimating the database's size. It exceeds any realistic key, and only affects the progress
 * display.
 */
const lastKey = new Uint8Array(256).fill(0xff)

/**
 * Opens a LevelDB directory for import. Errors: `cli.not_that_source`, `cli.source_in_use`, `cli.source_failed`,
 * `cli.peer_missing`.
 */
export async function openLevel(name: string, path: string, signal: AbortSignal): Promise<FolderSource> {
  const { ClassicLevel } = await loadPeer('classic-level', 'importing from LevelDB', () => import('classic-level'))
  if (!(await pathExists(join(path, 'CURRENT'))))
    throw cliErrors.not_that_source({ source: name, kind: 'a LevelDB directory', problem: 'it has no CURRENT file' })
  const scratch = await mkdtemp(join(tmpdir(), 'orbit-level-'))
  const opened: Level[] = []
  async function openIn(directory: string): Promise<Level> {
    const level: Level = new ClassicLevel(directory, { keyEncoding: 'view', valueEncoding: 'view' })
    opened.push(level)
    await level.open()
    return level
  }
  async function close(): Promise<void> {
    for (const level of opened.toReversed()) await level.close()
    await rm(scratch, { recursive: true, force: true })
  }
  try {
    const [lock, copy] = [join(scratch, 'lock'), join(scratch, 'copy')]
    await Promise.all([mkdir(lock), mkdir(copy)])
    // Keep other processes out of the source by opening an empty database whose LOCK file links to the source's. If
    // that file is not writable, the source stays unlocked.
    await access(join(path, 'LOCK'), constants.W_OK).then(
      () => linkFile(join(path, 'LOCK'), join(lock, 'LOCK')),
      () => undefined,
    )
    await openIn(lock)
    const notes = await verifiedCopy(path, copy, signal)
    const level = await openIn(copy)
    return new LevelSource(name, level, (await level.approximateSize(firstKey, lastKey)) || undefined, notes, close)
  } catch (error) {
    await close()
    const cause = ((error as Error).cause ?? error) as NodeJS.ErrnoException
    if (cause.code === 'LEVEL_LOCKED') throw cliErrors.source_in_use({ source: name }, error)
    throw cliErrors.source_failed({ source: name, reason: cause.message }, error)
  }
}

/**
 * Verifies the source's files, and copies or links them into `copy`. Resolves to notes about writes that may be
 * missing.
 */
async function verifiedCopy(source: string, copy: string, signal: AbortSignal): Promise<string[]> {
  const check = <Result>(file: string, verify: (path: string) => Promise<Result>): Promise<Result> =>
    verify(join(source, file)).catch(({ code, message }: NodeJS.ErrnoException) => {
      throw new Error(`${file}: ${code ?? message}`)
    })
  const files = await readdir(source)
  const manifest = /^MANIFEST-\d+(?=\r?\n$)/.exec(await readFile(join(source, 'CURRENT'), 'latin1'))?.[0]
  if (manifest === undefined) throw new Error('CURRENT names no manifest')
  const { tables, logNumber } = await check(manifest, readManifest)
  const numbered = (number: number, ending: string) => `${String(number).padStart(6, '0')}.${ending}`
  for (const number of tables) {
    const file = numbered(number, files.includes(numbered(number, 'sst')) ? 'sst' : 'ldb')
    // Skip verification after an interrupt, since the import will read nothing.
    if (!signal.aborted) await check(file, verifyTable)
    await linkFile(join(source, file), join(copy, file))
  }
  const notes: string[] = []
  const logs = files.filter((file) => /^\d+\.log$/.test(file) && Number.parseInt(file, 10) >= logNumber)
  if (logNumber > 0 && !logs.includes(numbered(logNumber, 'log')))
    notes.push(`${numbered(logNumber, 'log')} is missing, so the latest writes may be too`)
  for (const file of logs) {
    if (!(await check(file, verifyLog))) notes.push(`${file} ends with an incomplete write, which is not imported`)
  }
  for (const file of [manifest, ...logs]) await copyFile(join(source, file), join(copy, file))
  await writeFile(join(copy, 'CURRENT'), `${manifest}\n`)
  return notes
}

class LevelSource implements FolderSource {
  readonly name: string
  // Changes to the source cannot be detected from its files, since LevelDB rewrites them whenever it is opened.
  readonly state = ''
  readonly total: number | undefined
  readonly notes: readonly string[]
  readonly close: () => Promise<void>
  readonly #level: Level

  constructor(
    name: string,
    level: Level,
    total: number | undefined,
    notes: readonly string[],
    close: () => Promise<void>,
  ) {
    this.notes = notes
    this.close = close
    this.name = name
    this.#level = level
    this.total = total
  }

  async *pages(after: Uint8Array | undefined): AsyncGenerator<readonly SourceEntry[]> {
    const iterator = this.#level.iterator({
      ...(after === undefined ? {} : { gt: after }),
      fillCache: false,
      highWaterMarkBytes: pageBytesMax,
    })
    try {
      for (;;) {
        const entries = await iterator.nextv(pageEntriesMax).catch((error: Error) => {
          throw cliErrors.source_failed({ source: this.name, reason: error.message }, error)
        })
        if (entries.length === 0) return
        yield entries.map(([key, value]) => ({ key, value }))
      }
    } finally {
      await iterator.close()
    }
  }

  progressAfter(key: Uint8Array): Promise<number> {
    return this.#level.approximateSize(firstKey, key)
  }
}

/** On Windows a symbolic link needs a privilege. A hard link needs none, but only works within one volume. */
async function linkFile(target: string, path: string): Promise<void> {
  if (process.platform !== 'win32') return symlink(target, path)
  await link(target, path).catch(() => copyFile(target, path))
}
