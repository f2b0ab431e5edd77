/**
 * Notices that another program has removed, replaced or emptied a file of an open store. Writes to such a file still
 * succeed, so the guard stops the store's writes and puts back what it can (lost-file.ts). Only owned-directory.ts uses it.
 *
 * Invariants:
 * 1. While nothing is lost, the guard writes nothing, and looks files up off the event loop, one at a time for each thread.
 * 2. A look-up off the loop may race with the store's own changes. So a file counts as lost only if, within one turn, it is
 *    gone, the store still needs it, and the store is not changing it.
 * 3. The loss of the whole directory is only reported. The store's own writes fail then, including those of `close`.
 * 4. Writes stop only if they could be lost. They go on if a file still means the same, if its volume is away, or if the
 *    guard has its contents and can put them back at once.
 * 5. A refused write may end the program. So the files are copied in the turn that stops the writes, up to a limit, and
 *    the rest is copied at the latest when the process exits.
 */

import fs from 'node:fs'
import { isDeepStrictEqual, promisify } from 'node:util'
import { hasCode, MiB, messageOf, OrbitError, warnOnce } from '@orbitkv/base'
import { native } from '@orbitkv/native'
import { realClock } from './clock.ts'
import { isErrno } from './disk-failure.ts'
import { isEmptied, LostFile, linksToMissingDirectory, type Sighting } from './lost-file.ts'

/** A file without which the store would not open whole. */
export interface NeededFile {
  readonly path: string
  /** The store does not keep it open, so the guard keeps its contents. */
  readonly isSmall?: boolean
  /** Only its replacement does harm. */
  readonly mayVanish?: boolean
  /** For a file that another thread or a library replaces: whether the file that now has the name is the store's. */
  readonly isOwn?: () => boolean
}

export interface GuardedStore {
  neededFiles(): NeededFile[]
  /** Refuses writes at once, and resolves when the open files have all that was acknowledged. */
  stopWrites(cause: Error): Promise<void>
}

/** Every text about a lost file or directory contains this. */
export const lostWhileOpen = 'while its store was open'
export const allPutBack = 'the store has put everything back'

const roundMsMin = 1000
/** Limits a thread to 500 look-ups a second. */
const pauseMsPerFile = 2
/** One job confirms the files of this many stores, since waking a thread costs far more than a look-up. */
const guardsPerJob = 16
/** The event loop is held for this much copying. More could make a supervisor end the process. */
const copiedAtOnceBytesMax = 256 * MiB
const exportRemedy = 'copy the data out before closing the store, or else run orbit repair or restore a backup'

const guards = new Set<FileGuard>()
let isScheduled = false

function scheduleRound(delayMs: number): void {
  isScheduled = guards.size > 0
  if (isScheduled) realClock.after(Math.max(roundMsMin, delayMs), () => void runRound())
}

async function runRound(): Promise<void> {
  const left = [...guards]
  let count = 0
  while (left.length > 0) count += await testTogether(left.splice(0, guardsPerJob))
  scheduleRound(count * pauseMsPerFile)
}

/** Has the effect of each guard's `test`, which it spares them if none of their files has changed at all. */
export async function testTogether(group: readonly FileGuard[]): Promise<number> {
  const lists = group.map((guard) => guard.expectedFiles())
  const isConfirmed = await native?.confirmFiles(Buffer.from(lists.flat().join(''))).then(
    () => true,
    () => false,
  )
  let count = 0
  for (const [index, list] of lists.entries()) count += isConfirmed && list ? list.length : await group[index].test()
  return count
}

export class FileGuard {
  readonly #store: GuardedStore
  readonly #assertInPlace: () => void
  /** `absent` is a file that has never been seen to exist, such as one whose creation is queued. */
  readonly #seen = new Map<string, Sighting | 'absent'>()
  readonly #changing = new Set<string>()
  readonly #lost = new Map<string, LostFile>()
  /** Stopping may have made lost files unnecessary. */
  #lastNeeded: ReadonlySet<string> | undefined
  #fileProblem: string | undefined
  #directoryProblem: string | undefined
  #saveFailure = 'the store has no copy of it'
  #changes = 0
  #saving: Promise<void> = Promise.resolve()

  constructor(store: GuardedStore, assertInPlace: () => void) {
    this.#store = store
    this.#assertInPlace = assertInPlace
    for (const { path } of store.neededFiles()) this.#seen.set(path, 'absent')
    guards.add(this)
    void this.check()
    if (!isScheduled) scheduleRound(0)
  }

  /** The cause and the remedy, once a file is lost. */
  get problem(): string | undefined {
    return this.#fileProblem ?? this.#directoryProblem
  }

  /** The files that are lost and have not been put back. */
  get missing(): string[] {
    if (this.#directoryProblem !== undefined) return this.#needed().map(({ path }) => path)
    return [...this.#lost.values()]
      .filter(({ isSaved, path }) => !isSaved && this.#lastNeeded?.has(path) !== false)
      .map(({ path }) => path)
  }

  /** Call it before the store itself replaces a file, and call the result afterwards. */
  beginChange(path: string): () => void {
    this.#changing.add(path)
    this.#seen.delete(path)
    // The older contents must not be put back over the new.
    this.#lost.get(path)?.supersede()
    return () => {
      this.#changes++
      this.#changing.delete(path)
    }
  }

  /** Learns a new segment at once, since it takes writes before the next round. */
  async noteCreation(path: string, created: Promise<unknown> | undefined): Promise<void> {
    this.#seen.set(path, 'absent')
    await created
    await this.#isUnchanged({ path })
  }

  /** The entries of its files for the addon's `confirmFiles`. Undefined if `test` has work even when none has changed. */
  expectedFiles(): string[] | undefined {
    const files = this.#needed()
    if (this.problem !== undefined || files.length !== this.#seen.size) return undefined
    const entries: string[] = []
    for (const file of files) {
      const seen = this.#seen.get(file.path)
      if (typeof seen !== 'object') return undefined
      const { ino, size, blocks, ctimeNs } = seen.status
      entries.push(`${file.path}\0${ino},${size},${blocks},${isWrittenInPlace(file) ? '' : `${ctimeNs},`}\0`)
    }
    return entries
  }

  /** Looks every file up off the event loop, and resolves to their number. */
  async test(): Promise<number> {
    const files = this.#needed()
    const paths = new Set(files.map(({ path }) => path))
    for (const path of this.#seen.keys()) if (!paths.has(path)) this.#seen.delete(path)
    const suspects = new Set<string>()
    for (const file of files) if (!(await this.#isUnchanged(file))) suspects.add(file.path)
    if (suspects.size > 0 || this.problem !== undefined) void this.check(suspects)
    return files.length
  }

  /** Looks files up on the event loop. If any is lost, it returns a promise for the attempt to put them back. */
  check(only?: ReadonlySet<string>): Promise<void> | undefined {
    if (!guards.has(this)) return undefined
    if (this.#lost.size === 0) this.#directoryProblem = this.#findDirectoryLoss()
    if (this.#directoryProblem !== undefined) return undefined
    const found = this.#needed().flatMap((file) => (only?.has(file.path) === false ? [] : (this.#findLoss(file) ?? [])))
    // A library may have removed one itself meanwhile.
    const needed = new Set(found.length === 0 ? [] : this.#needed().map(({ path }) => path))
    for (const file of found) {
      if (needed.has(file.path)) this.#lost.set(file.path, file)
      else file.close()
    }
    if (this.#lost.size === 0) return undefined
    if (this.#fileProblem === undefined) {
      const cause = this.#cause()
      this.#fileProblem = cause.message
      // If the last writes fail, the earlier ones are still worth saving.
      this.#saving = this.#store.stopWrites(cause).catch(() => {})
      process.on('exit', this.#saveAtExit)
      this.#saveNow(copiedAtOnceBytesMax)
    }
    this.#saving = this.#saving.then(() => this.#save())
    return this.#saving
  }

  /** Ends the checks. Call it before the store closes its files. */
  stop(): void {
    guards.delete(this)
  }

  /** Call it once the store has closed, because a table's library writes until then. */
  async close(): Promise<void> {
    this.stop()
    if (this.#lost.size > 0) await this.#saving.then(() => this.#save())
    process.off('exit', this.#saveAtExit)
    for (const file of this.#lost.values()) file.close()
  }

  #needed(): NeededFile[] {
    return guards.has(this) ? this.#store.neededFiles().filter(({ path }) => !this.#lost.has(path)) : []
  }

  async #isUnchanged(file: NeededFile): Promise<boolean> {
    const { path, isSmall } = file
    const changes = this.#changes
    try {
      const status = await fs.promises.stat(path, { bigint: true })
      const seen = this.#seen.get(path)
      if (typeof seen === 'object' && !isAlike(file, seen, status)) return false
      const contents = typeof seen === 'object' ? seen.contents : isSmall ? await contentsOf(path) : undefined
      // Node hides a failed read of a descriptor, and returns the bytes before it.
      if (contents !== undefined && contents.length !== Number(status.size)) return false
      if (changes === this.#changes && !this.#changing.has(path)) this.#seen.set(path, { status, contents })
      return true
    } catch {
      return false
    }
  }

  #findDirectoryLoss(): string | undefined {
    try {
      this.#assertInPlace()
      return undefined
    } catch (error) {
      // The store's own calls report any other failure.
      if (!hasCode(error, 'disk.not_found')) return undefined
      return `${messageOf(error).split(';')[0]}; it cannot be put back, so ${exportRemedy}`
    }
  }

  #findLoss(file: NeededFile): LostFile | undefined {
    const { path, isSmall, isOwn } = file
    if (this.#changing.has(path)) return undefined
    const seen = this.#seen.get(path)
    const known = seen === 'absent' ? undefined : seen
    try {
      const status = fs.statSync(path, { bigint: true })
      if (known !== undefined && isAlike(file, known, status)) return undefined
      const contents = isSmall ? fs.readFileSync(path) : undefined
      if (known !== undefined) {
        if (isOwn?.() === false || isEmptied(path, known, status)) return new LostFile(path)
        // A program that rewrites a file in place empties it first.
        if (contents?.length === 0) return this.#restore(new LostFile(path, known.contents))
        if (contents !== undefined && !meansTheSame(path, known.contents, contents))
          return new LostFile(path, known.contents)
        if (!isSmall && isOwn === undefined && status.ino !== known.status.ino) {
          // Some file systems renumber a file that nobody has open.
          const lost = LostFile.find(path, known)
          if (lost.hasSource || status.size !== known.status.size) return lost
        }
      }
      this.#seen.set(path, { status, contents })
      return undefined
    } catch (error) {
      // The store's own calls report any other failure.
      const isGone = seen !== 'absent' && (isErrno(error, 'ENOENT') || isErrno(error, 'ENOTDIR'))
      if (!isGone || file.mayVanish) return undefined
      const lost = LostFile.find(path, known)
      if (known?.contents !== undefined) return this.#restore(lost)
      if (!linksToMissingDirectory(path) || !lost.existsElsewhere) return lost
      lost.close()
      return undefined
    }
  }

  /** Puts a small file back at once. Returns it if that fails. */
  #restore(file: LostFile): LostFile | undefined {
    try {
      Array.from(file.putBack(this.#assertInPlace))
    } catch {
      // The next attempt reports why.
      return file
    }
    if (!file.isSaved) return file
    const problem = `${file.path} was removed or emptied, and its store has written it again`
    warnOnce('ORBIT_FILE_RESTORED', `${problem}; keep other programs out of the store's directory`)
    return undefined
  }

  #cause(): Error {
    const [path] = this.#lost.keys()
    const others = this.#lost.size > 1 ? `, like ${this.#lost.size - 1} more` : ''
    const text = `{path} was removed, moved or replaced ${lostWhileOpen}${others}`
    return new OrbitError('disk.not_found', { retry: 'no', text }, { path })
  }

  readonly #saveAtExit = (): void => this.#saveNow(Number.POSITIVE_INFINITY)

  #saveNow(bytesMax: number): void {
    let bytes = 0
    for (const piece of this.#putAllBack()) {
      bytes += piece
      if (bytes > bytesMax) return
    }
  }

  *#putAllBack(): Generator<number, void> {
    for (const file of this.#lost.values()) {
      try {
        yield* file.putBack(this.#assertInPlace)
      } catch (error) {
        this.#saveFailure = messageOf(error).split(';')[0]
      }
    }
  }

  async #save(): Promise<void> {
    for (const _ of this.#putAllBack()) await realClock.turn()
    if (guards.has(this)) this.#lastNeeded = new Set(this.#store.neededFiles().map(({ path }) => path))
    const [missing] = this.missing
    const remedy =
      missing === undefined
        ? `${allPutBack}, so restart it, and keep other programs out of its directory`
        : `${missing} cannot be put back (${this.#saveFailure}), so ${exportRemedy}`
    this.#fileProblem = `${this.#cause().message}; ${remedy}`
  }
}

/** Opens the file on the event loop, because Node leaks a descriptor that is being opened off it when a worker ends. */
async function contentsOf(path: string): Promise<Buffer> {
  const fd = fs.openSync(path, 'r')
  try {
    return await promisify(fs.readFile)(fd)
  } finally {
    fs.closeSync(fd)
  }
}

/** A code formatter changes the bytes of a JSON file, but not what its reader gets. */
function meansTheSame(path: string, before: Buffer | undefined, now: Buffer): boolean {
  if (before?.equals(now)) return true
  try {
    return path.endsWith('.json') && isDeepStrictEqual(JSON.parse(String(before)), JSON.parse(String(now)))
  } catch {
    return false
  }
}

/** Whether a file needs no closer look. */
function isAlike(file: NeededFile, { status: before }: Sighting, now: fs.BigIntStats): boolean {
  if (now.ino !== before.ino || now.size < before.size || now.blocks < before.blocks) return false
  return isWrittenInPlace(file) || now.ctimeNs === before.ctimeNs
}

function isWrittenInPlace({ isSmall, isOwn }: NeededFile): boolean {
  return !isSmall && isOwn === undefined
}
