/**
 * Flushes memtables and compacts runs. It alone writes sorted files and the manifest, so that it makes progress while
 * the tree's event loop is busy.
 *
 * Invariants:
 * 1. Files and their names are durable before the manifest names them, and the manifest before it is reported.
 * 2. It removes only files that no manifest can name. The tree removes compacted inputs, since it may be reading them.
 * 3. A failure leaves the tree as it was.
 */

import { assert, hasCode, Mutex, second } from '@orbitkv/base'
import { engineErrors } from '@orbitkv/engine'
import {
  type Clock,
  commitFile,
  type Disk,
  shareOfBacklog,
  stagedPathOf,
  type Timer,
  UpkeepJob,
} from '@orbitkv/runtime'
import { OpenFiles } from '../files/file-bytes.ts'
import { FileWriter } from '../files/file-writer.ts'
import { RunSource } from '../files/run-source.ts'
import { SortedFile } from '../files/sorted-file.ts'
import { copyManifest, type FileMeta, type Manifest, manifestName, type Run, writeManifest } from '../manifest.ts'
import { MemtableSource, SortedEntries } from '../memtable.ts'
import { bytesOfEntry, type Entry, Merge, type Source } from '../merge.ts'
import { applyJob, bytesOf, filesOf, fullJob, isBottommost, type Job, partsOf, pickJob } from './policy.ts'
import { type CompactorSetup, type Report, type Request, toFailure } from './protocol.ts'

const retryMs = 10 * second
/** Writers count as busy for this long after they have filled a memtable. */
const busyMs = 60 * second
const firstKey = new Uint8Array(0)

type Flush = Extract<Request, { kind: 'flush' }>
type SliceEnd = 'slice' | 'file' | 'source'

/** The entries of a new run. */
interface RunInput {
  readonly source: Source
  /** Their approximate size. */
  readonly bytes: number
  readonly writtenAt: number
  readonly dropsTombstones: boolean
  readonly pause?: () => Promise<void> | undefined
  /** The fraction of the greatest backlog that the work has now. */
  readonly backlog: () => number
}

export class Compactor {
  readonly #disk: Disk
  readonly #clock: Clock
  readonly #setup: CompactorSetup
  readonly #send: (report: Report) => void
  #manifest: Manifest
  #nextFileNumber: number
  #writtenBytes = 0
  readonly #commits = new Mutex()
  #flushing: Promise<void> | undefined
  #compacting: Promise<void> | undefined
  /** A flush that waits for compaction to shrink level 0. */
  #stalledFlush: Flush | undefined
  #isFullWanted = false
  #isFullRunning = false
  #retry: Timer | undefined
  /** Set while writers are busy. */
  #busy: Timer | undefined
  #isStopping = false

  constructor(disk: Disk, clock: Clock, setup: CompactorSetup, send: (report: Report) => void) {
    this.#disk = disk
    this.#clock = clock
    this.#setup = setup
    this.#send = send
    this.#manifest = setup.manifest
    this.#nextFileNumber = setup.manifest.nextFileNumber
    this.#schedule()
  }

  handle(request: Request): void {
    if (request.kind === 'flush') this.#queueFlush(request)
    else if (request.kind === 'compact-all') this.#isFullWanted = true
    else void this.#stop()
    this.#schedule()
  }

  #queueFlush(flush: Flush): void {
    this.#stalledFlush = flush
    if (2 * flush.bytes < flush.image.buffer.byteLength) return
    this.#busy?.cancel()
    this.#busy = this.#clock.after(busyMs, () => {
      this.#busy = undefined
      this.#schedule()
    })
  }

  #schedule(): void {
    if (this.#isStopping) return
    const { runs } = this.#manifest
    let { tuning } = this.#setup
    if (this.#busy !== undefined) tuning = { ...tuning, runsPerMerge: tuning.busyRunsPerMerge }
    if (this.#compacting === undefined) {
      const kind = this.#isFullWanted ? 'compact-all' : 'compact'
      const job = this.#isFullWanted ? fullJob(runs, tuning) : this.#retry ? undefined : pickJob(runs, tuning)
      this.#isFullRunning = this.#isFullWanted
      if (job !== undefined || this.#isFullWanted) this.#compacting = this.#run(kind, () => this.#compact(job))
      this.#isFullWanted = false
    }
    const flush = this.#stalledFlush
    const isBackedUp = this.#youngRuns >= tuning.runsMax
    if (flush === undefined || (isBackedUp && this.#compacting !== undefined)) return
    this.#stalledFlush = undefined
    this.#flushing = this.#run('flush', () => this.#flush(flush))
  }

  get #youngRuns(): number {
    return this.#manifest.runs.filter(({ level }) => level === 0).length
  }

  readonly #flushBacklog = (): number => Atomics.load(this.#setup.flushBacklog, 0) / 100

  /** Merges keep up with the writers as flushes do, and reach full speed well before level 0 holds up a flush. */
  readonly #mergeBacklog = (): number => {
    if (this.#isFullRunning || this.#isFullWanted) return 1
    const { busyRunsPerMerge, runsMax } = this.#setup.tuning
    return Math.max(this.#flushBacklog(), (2 * (this.#youngRuns - busyRunsPerMerge)) / (runsMax - busyRunsPerMerge))
  }

  async #run(kind: Report['kind'], work: () => Promise<void>): Promise<void> {
    let failure: unknown
    try {
      await work()
    } catch (error) {
      failure = hasCode(error, 'disk.full') ? engineErrors.full({ path: this.#setup.directory }) : error
    }
    if (kind === 'flush') this.#flushing = undefined
    else this.#compacting = undefined
    if (kind === 'compact' && failure !== undefined && !this.#isStopping) {
      this.#retry = this.#clock.after(retryMs, () => {
        this.#retry = undefined
        this.#schedule()
      })
    }
    this.#schedule()
    this.#report(kind, failure)
  }

  #report(kind: Report['kind'], error?: unknown): void {
    const failure = error === undefined ? undefined : toFailure(error, this.#setup.directory)
    const isIdle = this.#compacting === undefined
    this.#send({ kind, manifest: this.#manifest, writtenBytes: this.#writtenBytes, isIdle, failure })
  }

  async #stop(): Promise<void> {
    this.#isStopping = true
    this.#retry?.cancel()
    this.#busy?.cancel()
    await Promise.all([this.#flushing, this.#compacting])
    this.#report('stop')
  }

  async #flush({ image, bytes }: Flush): Promise<void> {
    const source = new MemtableSource(new SortedEntries(image), false)
    const dropsTombstones = this.#manifest.runs.length === 0
    const backlog = this.#flushBacklog
    const files = await this.#writeRun({ source, bytes, writtenAt: this.#clock.now(), dropsTombstones, backlog })
    if (files.length === 0) return
    await this.#commit(files, (runs) => {
      assert(!dropsTombstones || runs.length === 0, 'a flush drops tombstones only if no run is older')
      return [{ level: 0, files }, ...runs]
    })
  }

  async #compact(job: Job | undefined): Promise<void> {
    if (job === undefined) return
    const dropsTombstones = isBottommost(this.#manifest.runs, job)
    const kept: FileMeta[] = []
    const written: FileMeta[] = []
    try {
      for (const part of partsOf(job, this.#setup.tuning)) {
        const files = filesOf(part)
        // Files of one run do not overlap, so they can change level without being rewritten.
        const isKept = job.inputs.length === 1 || files.length === 1
        if (isKept && !(dropsTombstones && files.some(({ tombstones }) => tombstones > 0))) kept.push(...files)
        else written.push(...(await this.#merge(part, dropsTombstones)))
      }
    } catch (error) {
      this.#remove(written.map(({ name }) => name))
      throw error
    }
    await this.#commit(written, (current) => {
      assert(!dropsTombstones || isBottommost(current, job), 'tombstones are dropped only where they hide nothing')
      return applyJob(current, job, [...kept, ...written])
    })
  }

  async #merge(inputs: readonly Run[], dropsTombstones: boolean): Promise<FileMeta[]> {
    const openFiles = new OpenFiles(this.#disk, this.#setup.directory)
    const runs = inputs.map(({ files }) => files.map((meta) => new SortedFile(meta, openFiles)))
    const sources = runs.map((files) => new RunSource(files))
    try {
      return await this.#writeRun({
        source: new Merge(sources, false),
        bytes: bytesOf(filesOf(inputs)),
        writtenAt: filesOf(inputs).reduce((newest, file) => Math.max(newest, file.writtenAt), 0),
        dropsTombstones,
        // Flushes go first: writers may be waiting for them.
        pause: () => this.#flushing,
        backlog: this.#mergeBacklog,
      })
    } finally {
      for (const file of runs.flat()) file.close()
    }
  }

  async #writeRun({ source, bytes, writtenAt, dropsTombstones, pause, backlog }: RunInput): Promise<FileMeta[]> {
    const { directory, tuning } = this.#setup
    const files: FileMeta[] = []
    const names: string[] = []
    const upkeep = new UpkeepJob(this.#clock, { share: () => shareOfBacklog(backlog()) })
    const sections = bytes >= tuning.keptBytesMin ? new Sections() : undefined
    try {
      let end: SliceEnd = source.seek(firstKey) ? 'file' : 'source'
      while (end !== 'source') {
        const number = this.#nextFileNumber++
        // The timestamp keeps names unique after a restore, which reuses file numbers.
        const name = `${String(number).padStart(8, '0')}-${this.#clock.now().toString(36)}.sst`
        const writer = new FileWriter(this.#disk, directory, { number, name, writtenAt }, tuning)
        names.push(name)
        try {
          do {
            const sliceBytes = upkeep.pieceBytes
            end = copySlice(source, writer, { sliceBytes, fileBytes: tuning.fileBytes, dropsTombstones, sections })
            await writer.output.backlog
            await (pause?.()?.then(() => upkeep.begin()) ?? upkeep.rest(sliceBytes))
            if (this.#isStopping) throw engineErrors.closed({ path: directory })
          } while (end === 'slice')
          if (!writer.isEmpty) files.push(await writer.finish())
        } finally {
          writer.close()
        }
        if (writer.isEmpty) this.#remove(names.splice(-1))
      }
      return files
    } catch (error) {
      this.#remove(names)
      throw error
    } finally {
      source.close()
    }
  }

  #commit(added: readonly FileMeta[], change: (runs: readonly Run[]) => Run[]): Promise<void> {
    const disk = this.#disk
    const { directory } = this.#setup
    const path = `${directory}/${manifestName}`
    return this.#commits.run(async () => {
      const manifest = { nextFileNumber: this.#nextFileNumber, runs: change(this.#manifest.runs) }
      try {
        await disk.syncDirectory(directory)
        await writeManifest(disk, stagedPathOf(path), manifest)
      } catch (error) {
        this.#remove(added.map(({ name }) => name))
        throw error
      }
      // If anything fails from here on, the disk may hold either manifest, so keep the files of both.
      await commitFile(disk, path)
      this.#manifest = manifest
      await copyManifest(disk, directory, manifest)
      this.#writtenBytes += bytesOf(added)
    })
  }

  #remove(names: readonly string[]): void {
    const isNamed = filesOf(this.#manifest.runs).some(({ name }) => names.includes(name))
    assert(!isNamed, 'no file of the manifest is removed')
    for (const name of names) this.#disk.remove(`${this.#setup.directory}/${name}`)
  }
}

/**
 * Finds where a file should end so that it overlaps few others. A key's first byte names its section. A section that is
 * appended to at one end and deleted from at the other, as history is, then never has to be rewritten.
 */
class Sections {
  #section = -1
  #hasPut = false

  /** Whether an entry is the first of its section, or the first put after the tombstones with which the section begins. */
  startsFile({ bytes, keyStart, valueEnd }: Entry): boolean {
    const isPut = valueEnd >= 0
    if (bytes[keyStart] === this.#section && (this.#hasPut || !isPut)) return false
    this.#section = bytes[keyStart]!
    this.#hasPut = isPut
    return true
  }
}

interface SliceRules {
  readonly sliceBytes: number
  readonly fileBytes: number
  readonly dropsTombstones: boolean
  readonly sections: Sections | undefined
}

/** Copies entries until the slice, the file or the source ends, and returns which. */
function copySlice(
  source: Source,
  writer: FileWriter,
  { sliceBytes, fileBytes, dropsTombstones, sections }: SliceRules,
): SliceEnd {
  for (let readBytes = 0; readBytes < sliceBytes; ) {
    const { entry } = source
    if (writer.bytes >= fileBytes || (sections?.startsFile(entry) === true && !writer.isEmpty)) return 'file'
    if (entry.valueEnd >= 0 || !dropsTombstones) writer.add(entry)
    readBytes += bytesOfEntry(entry)
    if (!source.next()) return 'source'
    readBytes += source.skippedBytes ?? 0
  }
  return 'slice'
}
