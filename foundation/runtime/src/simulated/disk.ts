/**
 * An in-memory disk that loses, tears and reorders unsynced writes, reproducibly from a seed. For tests only; it never
 * waits for real time.
 *
 * A test passes it to production code as its Disk, simulates a power loss with `crash`, and reopens it. disk-image.ts
 * specifies which contents and sizes survive. disk-names.ts does so for directory entries, including those of
 * directories, so creating a directory requires syncing its parent. Tests can also inject errors (disk-faults.ts),
 * corruption (`flipBit`, `zeroRange`, `spoil`, `cut`), a late ENOSPC (`copiesOnWrite`), syncs that falsely report success,
 * and stalled syncs.
 *
 * It behaves like the native disk: mappings see later writes, stray writes to them do not reach the file, and an open
 * file outlives its directory entry.
 */

import { assert, Random } from '@orbitkv/base'
import type { DirectFile, Disk, DiskFile, DiskLock, OpenMode } from '../disk.ts'
import { diskErrors } from '../errors.ts'
import { SimulatedDirectFile } from './direct-file.ts'
import { badSectorError, type DiskOperation, type Fault, FaultPlan, faultError } from './disk-faults.ts'
import { type FileContext, SimulatedFile } from './disk-file.ts'
import { blockBytes, FileImage } from './disk-image.ts'
import { Folder, Names, split } from './disk-names.ts'

/**
 * Which unsynced changes survive a power loss.
 * - `random`: each sector and directory entry independently.
 * - `prefix`: all changes before a random point, across all files, plus a torn part of the write at that point.
 * - `drop-all` and `keep-all`: none and all.
 */
export type CrashMode = 'random' | 'prefix' | 'drop-all' | 'keep-all'

export interface SimulatedDiskOptions {
  /** Seeds the outcome of crashes. Default 1. */
  readonly seed?: number
  /** The capacity, allocated in 4 KiB blocks. Default 1 TiB. */
  readonly capacityBytes?: number
  /** Schedules the completion of an asynchronous operation. It must not call `run` synchronously. Default: a microtask. */
  readonly schedule?: (run: () => void, operation: DiskOperation, path: string) => void
}

export interface SyncHold {
  /** The number of syncs that have begun and are waiting for `release`. */
  readonly waiting: number
  /** Completes the held syncs in the order in which they began, and ends the hold. */
  release(): void
}

const defaultCapacityBytes = 2 ** 40

/** The maximum file size, which is that of ext4 with 4 KiB blocks. */
const fileBytesMax = 2 ** 44

interface PendingOperation {
  readonly path: string
  readonly operation: DiskOperation
  readonly run: () => void
  readonly fail: (error: Error) => void
}

export class SimulatedDisk implements Disk {
  readonly kind = 'simulated'
  /** If true, a file's `sync` reports success but makes nothing durable, as if fdatasync were missing. */
  syncLies = false
  /** If true, the blocking `trySync` is supported, except while `holdSyncs` is in effect. */
  syncsInline = false
  /** If true, an overwrite needs free space too, as on btrfs and ZFS. A full disk then fails writes to allocated blocks. */
  copiesOnWrite = false
  #readsAreResident = true
  /** The pages that `readAsync` has read while `readsAreResident` was false. Clearing it evicts them. */
  readonly loadedPages: Set<string> = new Set()
  /** The limit on simultaneously open files. */
  openFilesMax = Number.POSITIVE_INFINITY
  /** Lowering the capacity simulates another program filling the disk. */
  capacityBytes: number
  /** Operation counters. A test may reset them. */
  readonly counts = {
    opens: 0,
    reads: 0,
    readBytes: 0,
    writes: 0,
    writtenBytes: 0,
    syncs: 0,
    directorySyncs: 0,
    directWrites: 0,
  }
  readonly #random: Random
  readonly #schedule: (run: () => void, operation: DiskOperation, path: string) => void
  readonly #names = new Names()
  readonly #faults = new FaultPlan()
  /** Files whose cache differs from the disk, including unlinked ones. */
  readonly #dirty = new Set<FileImage>()
  /** The open count of each file. An unlinked file keeps its blocks while it is open. */
  readonly #openCounts = new Map<FileImage, number>()
  readonly #direct = new Map<FileImage, SimulatedDirectFile>()
  readonly #locked = new Set<FileImage>()
  readonly #pending = new Set<PendingOperation>()
  #held: PendingOperation[] | undefined
  #order = 0
  /**
   * Counts crashes. A file or lock is valid only while this has the value that it had when the file or lock was opened.
   */
  #life = 0
  /** While the caller of `withinLife` resumes, the life in which it made the call. */
  #callerLife: number | undefined
  #usedBytes = 0

  constructor(options: SimulatedDiskOptions = {}) {
    this.#random = new Random(options.seed ?? 1)
    this.capacityBytes = options.capacityBytes ?? defaultCapacityBytes
    // A microtask lets the call return first, as on a real disk, without any time passing.
    this.#schedule = options.schedule ?? ((run) => queueMicrotask(run))
  }

  /** If false, `readResident` always returns -1, and a mapped page is resident only once `readAsync` has read it since. */
  get readsAreResident(): boolean {
    return this.#readsAreResident
  }

  set readsAreResident(areResident: boolean) {
    this.#readsAreResident = areResident
    this.loadedPages.clear()
  }

  open(path: string, mode: OpenMode): DiskFile {
    this.#step('open', path)
    if (this.openFilesLeft() <= 0) throw diskErrors.too_many_open_files({ path })
    this.counts.opens++
    if (mode !== 'create') return this.#openImage(path, mode, this.#names.file(path))
    if (this.#names.find(path) !== undefined) throw diskErrors.exists({ path })
    const image = new FileImage()
    this.#names.set(++this.#order, path, image)
    return this.#openImage(path, mode, image)
  }

  openDirect(path: string): DirectFile {
    this.#step('open', path)
    if (this.openFilesLeft() <= 0) throw diskErrors.too_many_open_files({ path })
    const image = this.#names.file(path)
    const file = new SimulatedDirectFile({
      ...this.#openContext(path, image),
      image,
      random: this.#random,
      begin: (length) => {
        this.counts.writes++
        this.counts.syncs++
        this.counts.directWrites++
        const fault = this.#faults.next('write', path) ?? this.#faults.next('sync', path)
        if (fault !== undefined) return faultError(fault, path)
        return this.#hasRoomToCopy(length) ? undefined : diskErrors.full({ path })
      },
      store: (source, start, length, offset) => this.#store(image, source, start, length, offset),
      commit: () => this.#commit(path, image, this.#order, undefined),
    })
    this.#direct.set(image, file)
    return file
  }

  exists(path: string): boolean {
    let folder: Folder | FileImage | undefined = this.#names.find('/')
    for (const name of split(path)) folder = folder instanceof Folder ? folder.names.get(name) : undefined
    return folder !== undefined
  }

  list(directory: string): string[] {
    return [...this.#names.folder(directory).names.keys()].sort()
  }

  makeDirectory(path: string): void {
    this.#step('makeDirectory', path)
    let parent = ''
    for (const name of split(path)) {
      const here = `${parent}/${name}`
      const entry = this.#names.find(here)
      if (entry === undefined) this.#names.set(++this.#order, here, new Folder())
      else if (!(entry instanceof Folder)) throw diskErrors.not_a_directory({ path: here })
      parent = here
    }
  }

  makeDirectoryAsync(path: string): Promise<void> {
    return this.withinLife(() => this.makeDirectory(path))
  }

  remove(path: string): void {
    this.#step('remove', path)
    const image = this.#names.file(path)
    this.#names.set(++this.#order, path, undefined)
    this.#freeIfUnused(image)
  }

  discard(path: string): Promise<void> {
    return this.withinLife(() => this.remove(path))
  }

  rename(from: string, to: string): void {
    this.#step('rename', from)
    const entry = this.#names.find(from)
    if (entry === undefined) throw diskErrors.not_found({ path: from })
    const target = this.#names.find(to)
    if (target === entry) return
    if (target !== undefined && (target instanceof Folder || entry instanceof Folder)) {
      throw diskErrors.failed({ operation: 'renaming', path: from, reason: `${to} is in the way` })
    }
    this.#names.move(++this.#order, from, to, entry)
    if (target !== undefined) this.#freeIfUnused(target)
  }

  replace(from: string, to: string): Promise<void> {
    return this.withinLife(() => this.rename(from, to))
  }

  async syncDirectory(path: string): Promise<void> {
    this.#checkLife(this.#callerLife ?? this.#life, 'sync', path)
    this.counts.directorySyncs++
    const fault = this.#faults.next('syncDirectory', path)
    const folder = this.#names.folder(path)
    const order = this.#order
    await this.later('syncDirectory', path, () => {
      if (fault !== undefined) throw faultError(fault, path)
      this.#names.commit(folder, order)
    })
  }

  openFilesLeft(): number {
    let open = 0
    for (const count of this.#openCounts.values()) open += count
    return this.openFilesMax - open
  }

  freeBytes(path: string): number {
    if (!this.exists(path)) throw diskErrors.not_found({ path })
    return Math.max(0, Math.floor((this.capacityBytes - this.#usedBytes) / blockBytes) * blockBytes)
  }

  lock(path: string): DiskLock {
    this.#step('lock', path)
    let entry = this.#names.find(path)
    if (entry instanceof Folder) throw diskErrors.failed({ operation: 'opening', path, reason: 'it is a folder' })
    if (entry === undefined) {
      entry = new FileImage()
      this.#names.set(++this.#order, path, entry)
    }
    const image = entry
    if (this.#locked.has(image)) throw diskErrors.locked({ path })
    this.#locked.add(image)
    const life = this.#life
    let released = false
    return {
      release: () => {
        this.#checkLife(life, 'unlocking', path)
        if (released) return
        released = true
        this.#locked.delete(image)
      },
    }
  }

  isLocked(path: string): boolean {
    const entry = this.#names.find(path)
    return entry instanceof FileImage && this.#locked.has(entry)
  }

  /**
   * Simulates a power loss. It decides which changes survive and rejects pending operations. Every open file, mapping and
   * lock then fails with `disk.failed`, except that closing a file or releasing a mapping does nothing. Injected faults
   * and `syncLies` persist, and any sync hold ends. The disk can be reopened immediately.
   */
  crash(options: { mode?: CrashMode; random?: Random } = {}): void {
    const { mode = 'random', random = this.#random } = options
    for (const file of this.#direct.values()) file.interrupt()
    this.#decide(mode, random)
    this.#dirty.clear()
    this.kill()
  }

  /** Simulates the death of the process. It is like `crash`, except that the page cache and the directories stay as they are. */
  kill(): void {
    for (const file of this.#direct.values()) file.interrupt()
    this.#direct.clear()
    this.#life++
    const interrupted = [...this.#pending]
    this.#pending.clear()
    this.#held = undefined
    this.#locked.clear()
    this.#openCounts.clear()
    this.#usedBytes = 0
    for (const image of this.#names.files()) this.#usedBytes += image.allocatedBytes
    for (const { operation, path, fail } of interrupted) fail(powerCut(operation, path))
  }

  /** Simulates memory pressure: what failed syncs left in the page cache reads as it is on the disk from now on. */
  evict(): void {
    for (const image of this.#dirty) image.evict()
  }

  /** Injects a fault. */
  fail(fault: Fault): void {
    this.#faults.add(fault)
  }

  clearFaults(): void {
    this.#faults.clear()
  }

  /** Stalls file syncs until the hold is released or the disk crashes. */
  holdSyncs(): SyncHold {
    assert(this.#held === undefined, 'only one hold on syncs is active')
    const held: PendingOperation[] = []
    this.#held = held
    return {
      get waiting() {
        return held.length
      },
      release: () => {
        if (this.#held === held) this.#held = undefined
        for (const pending of held.splice(0)) this.#end(pending)
      },
    }
  }

  /** Injects corruption: flushes the file, then flips one bit (0 to 7) at `offset`, in the cache and on disk. */
  flipBit(path: string, offset: number, bit: number): void {
    const image = this.#names.file(path)
    assert(offset < image.size, 'the byte is within the file')
    image.flipBit(offset, bit)
  }

  /** Injects corruption: flushes the file, then zeroes a range, in the cache and on disk. */
  zeroRange(path: string, offset: number, length: number): void {
    this.#names.file(path).zeroRange(offset, length)
  }

  /**
   * Injects a bad sector: flushes the file, then makes the 4 KiB block at `offset` unreadable. Reads of it fail with EIO,
   * and so do writes of a part of it. Mappings show zeros. It lasts until the block is overwritten whole or freed.
   */
  spoil(path: string, offset: number): void {
    const image = this.#names.file(path)
    assert(offset < image.size, 'the block is within the file')
    image.spoil(offset)
  }

  /** Injects corruption: flushes the file, then truncates it to `size`, even if it is open. */
  cut(path: string, size: number): void {
    const image = this.#names.file(path)
    const before = image.allocatedBytes
    image.cut(size)
    this.#usedBytes += image.allocatedBytes - before
  }

  #decide(mode: CrashMode, random: Random): void {
    if (mode === 'prefix') {
      const orders = [...this.#names.orders, ...[...this.#dirty].flatMap((image) => image.orders)].sort((a, b) => a - b)
      const moment = orders[random.below(orders.length + 1)] ?? Number.POSITIVE_INFINITY
      this.#names.crash((order) => order < moment)
      for (const image of this.#dirty) image.crashAt(moment, random)
      return
    }
    this.#names.crash(() => mode === 'keep-all' || (mode === 'random' && random.chance(2)))
    for (const image of this.#dirty) {
      if (mode === 'random') image.crashAtRandom(random)
      else if (mode === 'keep-all') image.crashKeepingAll()
      else image.crashDroppingAll()
    }
  }

  #openImage(path: string, mode: OpenMode, image: FileImage): DiskFile {
    return new SimulatedFile(path, mode, image, this.#openContext(path, image))
  }

  #openContext(path: string, image: FileImage): FileContext {
    this.#openCounts.set(image, (this.#openCounts.get(image) ?? 0) + 1)
    const life = this.#life
    return {
      check: (operation) => this.#checkLife(life, operation, path),
      step: (operation) => this.#step(operation, path),
      isDead: () => this.#life !== life,
      read: (target, start, length, offset) => this.#read(path, image, target, start, length, offset),
      readsAreResident: () => this.readsAreResident,
      loadedPages: this.loadedPages,
      write: (source, start, length, offset) => this.#write(path, image, source, start, length, offset),
      resize: (size) => this.#resize(path, image, size),
      sync: () => this.#sync(path, image),
      trySync: () => this.#trySync(path, image),
      later: (operation, run) => this.later(operation, path, run),
      close: () => this.#close(image),
    }
  }

  #read(path: string, image: FileImage, target: Uint8Array, start: number, length: number, offset: number): number {
    if (!image.isReadable(offset, length)) throw badSectorError('read', path)
    const count = image.read(target, start, length, offset)
    this.counts.reads++
    this.counts.readBytes += count
    return count
  }

  #write(path: string, image: FileImage, source: Uint8Array, start: number, length: number, offset: number): void {
    assert(offset >= (this.#direct.get(image)?.runningEnd ?? 0), 'other writes lie beyond a running direct one')
    this.counts.writes++
    const fault = this.#faults.next('write', path)
    if (fault !== undefined) {
      this.#store(image, source, start, Math.min(fault.partialBytes ?? 0, length), offset)
      throw faultError(fault, path)
    }
    checkFileBytes(path, offset + length)
    if (!image.isWritable(offset, length)) throw badSectorError('write', path)
    if (!this.#hasRoomToCopy(length)) throw diskErrors.full({ path })
    if (image.missingBytes(offset, length) > this.capacityBytes - this.#usedBytes) {
      this.#store(image, source, start, this.#fittingBytes(image, length, offset), offset)
      throw diskErrors.full({ path })
    }
    this.#store(image, source, start, length, offset)
  }

  #hasRoomToCopy(length: number): boolean {
    return !this.copiesOnWrite || Math.ceil(length / blockBytes) * blockBytes <= this.capacityBytes - this.#usedBytes
  }

  /** How much of a write fits on a nearly full disk. Like a kernel, it proceeds block by block. */
  #fittingBytes(image: FileImage, length: number, offset: number): number {
    let fitting = 0
    while (fitting < length) {
      const end = Math.min((Math.floor((offset + fitting) / blockBytes) + 1) * blockBytes, offset + length)
      if (image.missingBytes(offset, end - offset) > this.capacityBytes - this.#usedBytes) break
      fitting = end - offset
    }
    return fitting
  }

  #store(image: FileImage, source: Uint8Array, start: number, length: number, offset: number): void {
    const before = image.allocatedBytes
    image.write(++this.#order, source, start, length, offset)
    this.#usedBytes += image.allocatedBytes - before
    this.counts.writtenBytes += length
    if (image.isDirty) this.#dirty.add(image)
  }

  #resize(path: string, image: FileImage, size: number): void {
    assert(!this.#direct.get(image)?.runningEnd, 'a file is not resized while a direct write runs')
    this.#step('truncate', path)
    checkFileBytes(path, size)
    const before = image.allocatedBytes
    image.resize(++this.#order, size)
    this.#usedBytes += image.allocatedBytes - before
    if (image.isDirty) this.#dirty.add(image)
  }

  async #sync(path: string, image: FileImage): Promise<void> {
    this.counts.syncs++
    const fault = this.#faults.next('sync', path)
    const order = this.#order
    await this.later('sync', path, () => this.#commit(path, image, order, fault))
  }

  #trySync(path: string, image: FileImage): boolean {
    if (!this.syncsInline || this.#held !== undefined) return false
    this.counts.syncs++
    this.#commit(path, image, this.#order, this.#faults.next('sync', path))
    return true
  }

  #commit(path: string, image: FileImage, order: number, fault: Fault | undefined): void {
    if (fault !== undefined) {
      image.abandon(order)
      throw faultError(fault, path)
    }
    if (this.syncLies) return
    image.commit(order)
    if (!image.isDirty) this.#dirty.delete(image)
  }

  #close(image: FileImage): void {
    const count = (this.#openCounts.get(image) ?? 0) - 1
    if (count > 0) {
      this.#openCounts.set(image, count)
      return
    }
    this.#openCounts.delete(image)
    this.#direct.delete(image)
    this.#freeIfUnused(image)
  }

  /** Frees a file's blocks once it is unlinked and no longer open. */
  #freeIfUnused(image: FileImage | Folder): void {
    if (image instanceof Folder || this.#openCounts.has(image)) return
    for (const named of this.#names.files()) if (named === image) return
    this.#usedBytes -= image.allocatedBytes
  }

  #step(operation: DiskOperation, path: string): void {
    const fault = this.#faults.next(operation, path)
    if (fault !== undefined) throw faultError(fault, path)
  }

  #checkLife(life: number, operation: string, path: string): void {
    if (this.#life !== life) throw powerCut(operation, path)
  }

  /** Whoever awaits the result may resume after a crash that has undone its changes. Its sync of a directory then fails. */
  withinLife(run: () => unknown): Promise<void> {
    const life = this.#life
    const setCallerLife = (value?: number): void =>
      // The two microtasks enclose the one in which the caller resumes.
      queueMicrotask(() => {
        this.#callerLife = value
      })
    return new Promise((resolve, reject) => {
      this.#checkLife(this.#callerLife ?? life, 'a change', '/')
      Promise.resolve(run()).then(() => {
        setCallerLife(life)
        resolve()
        setCallerLife()
      }, reject)
    })
  }

  /** Runs `run` when the schedule says so. It rejects if the process ends first. */
  later<Result>(operation: DiskOperation, path: string, run: () => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      const finish = (): void => {
        try {
          resolve(run())
        } catch (error) {
          reject(error)
        }
      }
      const pending: PendingOperation = { path, operation, run: finish, fail: reject }
      this.#pending.add(pending)
      if (operation === 'sync' && this.#held !== undefined) this.#held.push(pending)
      else this.#end(pending)
    })
  }

  #end(pending: PendingOperation): void {
    this.#schedule(
      () => {
        if (this.#pending.delete(pending)) pending.run()
      },
      pending.operation,
      pending.path,
    )
  }
}

function powerCut(operation: string, path: string): Error {
  return diskErrors.failed({ operation, path, reason: 'the power was cut, simulated' })
}

function checkFileBytes(path: string, size: number): void {
  if (size > fileBytesMax) {
    throw diskErrors.failed({ operation: 'write', path, reason: 'EFBIG: file too large, simulated' })
  }
}
