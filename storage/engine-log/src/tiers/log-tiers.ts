/**
 * Moves the log engine's old data to slower storage tiers. Only sorted segments can move, so old log segments are
 * compacted first. Values are sent to cold storage, and brought back, by compacting their segment. A segment's age is
 * that of its newest record.
 */

import { MiB } from '@orbitkv/base'
import {
  type ColdReader,
  ColdReferences,
  type ColdWriter,
  type Cutoff,
  type EngineTiers,
  engineErrors,
  type Pause,
  pointerOf,
  type TierFile,
} from '@orbitkv/engine'
import { Blocks, checkSegment, type Log, LogRecord, type Segment, sortedFooterBytes } from '@orbitkv/log'
import type { Disk } from '@orbitkv/runtime'
import { candidates, type Horizon } from '../sorted/compaction-policy.ts'
import type { Maintenance } from '../sorted/maintenance.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import { offloader, recaller, type ValueMover } from './value-mover.ts'

export interface LogTiersOptions {
  readonly disk: Disk
  readonly log: Log
  readonly index: VersionIndex
  readonly maintenance: Maintenance
  readonly horizon: () => Horizon
  readonly assertOpen: () => void
  readonly assertWritable: () => void
}

export class LogTiers implements EngineTiers {
  readonly references = new ColdReferences({
    mayHavePointers: () => this.#sorted().some(({ mayHaveColdValues }) => mayHaveColdValues),
    scan: async (pause) => unionOf(await this.#objectsBySegment(pause, 'current')),
  })
  readonly #options: LogTiersOptions
  /**
   * Per segment: the cold storage objects that it refers to, and whether it has values that could move there. These
   * stay valid because sorted segments are immutable.
   */
  readonly #objects = new WeakMap<Segment, ReadonlySet<string>>()
  readonly #hasMovableValues = new WeakMap<Segment, boolean>()

  constructor(options: LogTiersOptions) {
    this.#options = options
  }

  async filesUpTo(cutoff: Cutoff, pause: Pause): Promise<TierFile[]> {
    await this.#rewriteLog(cutoff, undefined, pause)
    return this.#sorted(cutoff.revision).map(({ file, end }) => ({ path: file.path, bytes: end + sortedFooterBytes }))
  }

  replaceFile(path: string, swap: () => void, swapAsync?: () => Promise<void>): Promise<void> {
    const { disk, log, index, maintenance } = this.#options
    return maintenance.exclusive(async () => {
      const segment = this.#sorted().find(({ file }) => file.path === path)
      if (segment === undefined) return
      await (swapAsync ?? swap)()
      log.reopen(segment, disk.open(path, 'read'), index.cursors.areNone)
    })
  }

  async offload(cutoff: Cutoff, untracked: ColdWriter, pause: Pause): Promise<void> {
    const writer = this.references.track(untracked)
    for (const segment of this.#sorted(cutoff.revision)) {
      let isMovable = this.#hasMovableValues.get(segment)
      if (isMovable === undefined) {
        await this.#scan(segment, pause, (record) => {
          isMovable ||= !record.isCold && writer.accepts(record)
        })
        this.#hasMovableValues.set(segment, isMovable ?? false)
      }
      if (isMovable) await this.#rewrite(segment, offloader(writer), pause)
    }
    await this.#rewriteLog(cutoff, offloader(writer), pause)
  }

  async recall(reader: ColdReader, pause: Pause): Promise<void> {
    for (;;) {
      const objects = await this.#objectsBySegment(pause, 'durable')
      const segments = [...objects].filter(([, found]) => found.size > 0)
      if (segments.length === 0) return
      for (const [segment] of segments) await this.#rewrite(segment, recaller(reader), pause)
    }
  }

  async referencedObjects(pause: Pause): Promise<Set<string>> {
    const objects = unionOf(await this.#objectsBySegment(pause, 'durable'))
    this.references.reset(objects)
    return objects
  }

  /**
   * Returns the objects in cold storage that each sorted segment refers to. It repeats until the result covers the
   * segments that exist at a moment when no compaction is running.
   */
  async #objectsBySegment(pause: Pause, state: 'current' | 'durable'): Promise<Map<Segment, ReadonlySet<string>>> {
    const { maintenance, assertWritable } = this.#options
    for (;;) {
      const segments = await maintenance.exclusive(async () => {
        // The caller may delete any other object, so a crash must not bring back the inputs of a pending compaction.
        if (state === 'durable') await maintenance.commitNow()
        return this.#sorted().filter(({ mayHaveColdValues }) => mayHaveColdValues)
      })
      // Fail if the store is damaged or a write has failed: it may hold pointers to cold storage that this scan misses.
      if (state === 'durable') assertWritable()
      else this.#options.assertOpen()
      const unknown = segments.filter((segment) => !this.#objects.has(segment))
      if (unknown.length === 0) return new Map(segments.map((segment) => [segment, this.#objects.get(segment)!]))
      for (const segment of unknown) {
        const objects = new Set<string>()
        await this.#scan(segment, pause, (record) => record.isCold && objects.add(pointerOf(record).object))
        this.#objects.set(segment, objects)
      }
    }
  }

  #sorted(revisionMax = Number.POSITIVE_INFINITY): Segment[] {
    return [...this.#options.log.inOrder()].filter(
      ({ kind, maxRevision }) => kind === 'sorted' && maxRevision <= revisionMax,
    )
  }

  /** Compacts the log segments that hold nothing newer than the cutoff or the oldest retained revision. */
  async #rewriteLog(cutoff: Cutoff, mover: ValueMover | undefined, pause: Pause): Promise<void> {
    const { log, maintenance, horizon, assertWritable } = this.#options
    assertWritable()
    const limit = (): Horizon => ({ ...horizon(), revision: Math.min(horizon().revision, cutoff.revision) })
    await maintenance.exclusive(() => maintenance.sealActive(limit))
    for (const segment of candidates(log, limit()))
      if (segment.kind === 'log') await this.#rewrite(segment, mover, pause)
  }

  async #rewrite(segment: Segment, mover: ValueMover | undefined, pause: Pause): Promise<void> {
    const { log, maintenance, horizon, assertWritable } = this.#options
    // Another compaction may remove the segment before this one starts. A log segment can be compacted only if it is
    // the oldest in the log.
    const isInput = (): boolean =>
      segment.kind === 'sorted'
        ? log.segments[segment.number] === segment
        : candidates(log, horizon()).find(({ kind }) => kind === 'log') === segment
    assertWritable()
    await maintenance.rewrite(() => (isInput() ? [segment] : []), mover, pause)
  }

  /**
   * Visits every record of a segment, decompressed, without fetching values from cold storage. Does nothing if the
   * segment has been removed. Throws `engine.corrupt` on damage.
   */
  #scan(segment: Segment, pause: Pause, visit: (record: LogRecord) => unknown): Promise<void> {
    const { log, maintenance } = this.#options
    const blocks = new Blocks({ bytesMax: 1 * MiB })
    return maintenance.exclusive(async () => {
      this.#options.assertOpen()
      if (log.segments[segment.number] !== segment) return
      await checkSegment(segment, segment.end, {
        windows: log.windows,
        trustsBatches: true,
        readsOnLoop: true,
        visit(record) {
          if (!record.isPacked) return void visit(record)
          const whole = new LogRecord().moveTo(record.bytes, record.words, record.start)
          blocks.unpack(whole, segment)
          visit(whole)
        },
        fault(offset, problem) {
          throw engineErrors.corrupt({ file: segment.file.path, offset, problem })
        },
        step: pause,
      })
    })
  }
}

function unionOf(objectsBySegment: ReadonlyMap<Segment, ReadonlySet<string>>): Set<string> {
  return new Set([...objectsBySegment.values()].flatMap((objects) => [...objects]))
}
