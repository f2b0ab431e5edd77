/** The sorted files that reads use. A file that is no longer in the manifest is deleted once nothing pins it. */

import {
  type Fault,
  faultOf,
  MissGate,
  type Pace,
  type TableCheckpoint,
  type TableContext,
  type TableFiles,
  type TableLoss,
  type TableReport,
  type TierFile,
  unlessCorrupt,
} from '@orbitkv/engine'
import type { NeededFile } from '@orbitkv/runtime'
import { bytesOf, filesOf } from './compaction/policy.ts'
import { FileCheck, type Unflushed } from './file-check.ts'
import { OpenFiles } from './files/file-bytes.ts'
import type { FileCache } from './files/file-cache.ts'
import { endsBefore, findFile } from './files/run-source.ts'
import { SortedFile } from './files/sorted-file.ts'
import { type FileMeta, type Manifest, manifestName, readManifest, writeManifest } from './manifest.ts'
import type { Entry } from './merge.ts'
import { SalvagedFile } from './salvage.ts'

export class LiveFiles implements TableFiles {
  readonly cache: FileCache
  readonly gate: MissGate
  manifest: Manifest
  /** In the order of the manifest. */
  runs: readonly (readonly SortedFile[])[] = []
  bytes = 0
  /** Each run's part of all entries. */
  shares: readonly number[] = []
  readonly #context: TableContext
  readonly #openFiles: OpenFiles
  #byName = new Map<string, SortedFile>()
  /** How many checkpoints and verifications need each file. */
  readonly #holds = new Map<string, number>()
  readonly #removals = new Set<Promise<void>>()
  #checkpoints = 0
  #isClosed = false

  constructor(context: TableContext, manifest: Manifest, cache: FileCache) {
    this.#context = context
    this.gate = new MissGate(context.disk, (cacheBytes) => this.bytes > cacheBytes)
    this.#openFiles = new OpenFiles(context.disk, context.directory, this.gate)
    this.cache = cache
    this.manifest = manifest
    const { onLoss } = context
    if (onLoss === undefined) this.install(manifest)
    else this.#salvage(onLoss)
  }

  get all(): SortedFile[] {
    return [...this.#byName.values()]
  }

  find(hash: number, key: Uint8Array, start: number, end: number, into: Entry): boolean {
    for (const run of this.runs) {
      const index = findFile(run, key, start, end)
      if (index < 0 || endsBefore(run[index]!, key, start, end)) continue
      if (run[index]!.find(hash, key, start, end, into)) return true
    }
    return false
  }

  /** Starts the first load that `find` would wait for, unless that is an index, or a block in memory comes first. */
  startLoad(hash: number, key: Uint8Array, start: number, end: number): Promise<void> | undefined {
    for (const run of this.runs) {
      const file = run[findFile(run, key, start, end)]
      if (file === undefined || endsBefore(file, key, start, end) || file.excludes(hash)) continue
      return file.startLoad(key, start, end)
    }
    return undefined
  }

  install(manifest: Manifest): void {
    const before = this.#byName
    this.manifest = manifest
    this.runs = manifest.runs.map(({ files }) =>
      files.map((meta) => before.get(meta.name) ?? new SortedFile(meta, this.#openFiles, this.cache)),
    )
    this.bytes = bytesOf(filesOf(manifest.runs))
    const entries = manifest.runs.map(({ files }) => files.reduce((sum, file) => sum + file.entries, 0))
    const total = entries.reduce((sum, count) => sum + count, 0)
    this.shares = entries.map((count) => count / total)
    this.#byName = new Map(this.runs.flat().map((file) => [file.meta.name, file]))
    for (const [name, file] of before) {
      if (this.#byName.has(name)) continue
      file.close()
      this.#removeIfUnused(name)
    }
  }

  /** The compactor's thread may have written a newer manifest than it has reported, but never an older one. */
  needed(): NeededFile[] {
    const { disk, directory } = this.#context
    const path = `${directory}/${manifestName}`
    const isOwn = (): boolean =>
      (unlessCorrupt(() => readManifest(disk, path))?.nextFileNumber ?? -1) >= this.manifest.nextFileNumber
    return [...this.all, { path, isOwn }]
  }

  writtenUpTo(time: number): TierFile[] {
    return this.all.filter(({ meta }) => meta.writtenAt <= time).map(({ path, meta }) => ({ path, bytes: meta.bytes }))
  }

  replace(path: string, swap: () => void): void {
    const file = this.#byName.get(path.slice(this.#context.directory.length + 1))
    if (file === undefined) return
    swap()
    file.close()
  }

  async replaceAsync(path: string, swap: () => Promise<void>): Promise<void> {
    const name = path.slice(this.#context.directory.length + 1)
    if (!this.#byName.has(name)) return
    const release = this.#hold([name])
    await swap().finally(release)
    this.#byName.get(name)?.close()
  }

  async checkpoint(): Promise<TableCheckpoint> {
    const { disk, directory } = this.#context
    const { manifest } = this
    const files = filesOf(manifest.runs)
    const copyName = `${manifestName}.${++this.#checkpoints}`
    const release = this.#hold([copyName, ...files.map(({ name }) => name)])
    try {
      const path = `${directory}/${copyName}`
      const copy = { name: manifestName, path, bytes: await writeManifest(disk, path, manifest), immutable: false }
      const sorted = files.map(({ name, bytes }) => ({ name, path: `${directory}/${name}`, bytes, immutable: true }))
      const verify = (names: readonly string[], pace: Pace): Promise<Fault[]> => {
        const wanted = files.filter(({ name }) => names.includes(name))
        return this.#checkEach(wanted, new FileCheck(this.#openFiles, pace))
      }
      return { files: [...sorted, copy], release, verify, verifiesByFile: true }
    } catch (error) {
      await release()
      throw error
    }
  }

  /**
   * Checks the manifest and the files that are live now. It reads them as one merge, which also counts the keys. If the tree
   * changes or is damaged, it reads the remaining files one by one. Those that compaction replaces meanwhile need no check.
   */
  async verify(state: Unflushed, pace: Pace): Promise<TableReport> {
    const { disk, directory } = this.#context
    const runs = this.manifest.runs.map(({ files }) => files)
    // A tree that was never opened for writing has no manifest.
    if (runs.length > 0) readManifest(disk, `${directory}/${manifestName}`)
    const check = new FileCheck(this.#openFiles, pace)
    const keyCounts = await check.read(runs, state).catch((error) => {
      if (faultOf(error) === undefined) throw error
      return undefined
    })
    const faults = await this.#checkEach(runs.flat(), check)
    const checked = [...check.checked]
    const recordsChecked = checked.reduce((sum, { entries }) => sum + entries, 0)
    return { faults, batchesChecked: 0, recordsChecked, bytesChecked: bytesOf(checked), keyCounts }
  }

  /** Resolves to the first corruption in each file. */
  async #checkEach(files: readonly FileMeta[], check: FileCheck): Promise<Fault[]> {
    const faults: Fault[] = []
    for (const meta of files) {
      if (check.checked.has(meta) || (!this.#byName.has(meta.name) && !this.#holds.has(meta.name))) continue
      const release = this.#hold([meta.name])
      try {
        await check.read([[meta]], { memtables: [], isOutdated: () => this.#isClosed })
      } catch (error) {
        const fault = faultOf(error)
        if (fault === undefined) throw error
        faults.push(fault)
      } finally {
        await release()
      }
    }
    return faults
  }

  /** Resolves once the space of removed files is free. */
  async settle(): Promise<void> {
    await Promise.all(this.#removals)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    for (const file of this.#byName.values()) file.close()
    this.cache.blocks.close()
    await this.settle()
  }

  #salvage(onLoss: (loss: TableLoss) => void): void {
    const runs = this.manifest.runs.map(({ files }) =>
      files.map((meta) => new SalvagedFile(meta, this.#openFiles, onLoss)),
    )
    this.#byName = new Map(runs.flat().map((file) => [file.meta.name, file]))
    this.bytes = bytesOf(filesOf(this.manifest.runs))
    this.runs = runs.map((files) => files.filter(({ blockCount }) => blockCount > 0))
  }

  #hold(names: string[]): () => Promise<void> {
    for (const name of names) this.#holds.set(name, (this.#holds.get(name) ?? 0) + 1)
    return () => {
      for (const name of names.splice(0)) {
        const holds = this.#holds.get(name)! - 1
        if (holds > 0) this.#holds.set(name, holds)
        else this.#holds.delete(name)
        this.#removeIfUnused(name)
      }
      return this.settle()
    }
  }

  #removeIfUnused(name: string): void {
    if (this.#isClosed || this.#holds.has(name) || this.#byName.has(name)) return
    // A file that cannot be removed now is removed at the next open.
    const forget = (): void => void this.#removals.delete(removal)
    const removal = this.#context.disk.discard(`${this.#context.directory}/${name}`).then(forget, forget)
    this.#removals.add(removal)
  }
}
