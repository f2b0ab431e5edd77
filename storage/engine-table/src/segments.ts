/**
 * Summaries of the sealed log segments that are applied to the table, stored in the table itself. They let the store open
 * without reading the segments that are retained only for history. Spec: docs/formats/table-v1.md
 */

import { align8, decodeText, encodeText } from '@orbitkv/bytes'
import { engineErrors, type Table, TableBatch } from '@orbitkv/engine'
import {
  type BatchDirectory,
  type BatchLocation,
  decodeHeader,
  type Log,
  type LogBase,
  Segment,
  segmentFileName,
  segmentHeaderBytes,
  type Tail,
} from '@orbitkv/log'
import { type Disk, readOrZeros } from '@orbitkv/runtime'
import { section } from './keys.ts'

interface Summary {
  readonly number: number
  readonly end: number
  readonly lastBatch: LogBase
  /** Position, revision and offset of the batches in the batch directory. */
  readonly places: readonly (readonly [number, number, number])[]
}

export interface SummariesOptions {
  readonly disk: Disk
  readonly table: Table
  readonly log: Log
  readonly directory: BatchDirectory
  readonly storeId: string
  readonly isReadOnly: boolean
}

export class SegmentSummaries {
  readonly #options: SummariesOptions
  /** The end that each summary in the table records, by segment number. */
  readonly #ends = new Map<number, number>()

  constructor(options: SummariesOptions) {
    this.#options = options
  }

  /** Adopts all summarized segments except the last, and returns the offset in the last at which recovery starts. */
  load(): Tail | undefined {
    const { log, directory } = this.#options
    const summaries = this.#read()
    for (const { number, end } of summaries) this.#ends.set(number, end)
    const kept = summaries.filter(({ number }) => number >= log.contents.logStart)
    const last = kept.at(-1)
    for (const summary of kept) {
      const segment = this.#open(summary)
      // Recovery reads the last one itself, and relies on its being complete.
      if (summary === last) segment.close()
      else log.adopt(segment)
      for (const [position, revision, offset] of summary.places) {
        directory.restore({ position, revision, segment: summary.number, offset })
      }
    }
    return (
      last && { segment: last.number, bytes: last.end, position: last.lastBatch.position, lastBatch: last.lastBatch }
    )
  }

  /** Summarizes the sealed segments up to a position that is applied and durable, and forgets those that are gone. */
  save(position: number): void {
    const { table, log, directory } = this.#options
    const batch = new TableBatch()
    const gone = [...this.#ends.keys()].filter((number) => number < log.contents.logStart)
    for (const number of gone) batch.delete(keyOf(number))
    const added = [...log.inOrder()].filter((segment) => {
      const isAbsorbed =
        segment !== log.active && segment.lastBatch.position > 0 && segment.lastBatch.position <= position
      return isAbsorbed && this.#ends.get(segment.number) !== segment.end
    })
    if (gone.length + added.length === 0) return
    const places = Array.from({ length: directory.count }, (_, index) => directory.at(index))
    for (const { number, end, lastBatch } of added) {
      const own = places.filter(({ segment }) => segment === number).map(placeFields)
      batch.put(keyOf(number), encodeText(JSON.stringify({ number, end, lastBatch, places: own } satisfies Summary)))
    }
    table.write(batch)
    for (const number of gone) this.#ends.delete(number)
    for (const { number, end } of added) this.#ends.set(number, end)
  }

  #read(): Summary[] {
    const range = { start: keyOf(0), end: Uint8Array.of(section.segment + 1), reverse: false }
    const cursor = this.#options.table.cursor(range)
    const summaries: Summary[] = []
    try {
      while (cursor.next()) summaries.push(JSON.parse(decodeText(cursor.value)) as Summary)
    } finally {
      cursor.close()
    }
    return summaries
  }

  #open({ number, end, lastBatch }: Summary): Segment {
    const { disk, log, storeId } = this.#options
    const path = `${log.directory}/${segmentFileName(number)}`
    const corrupt = (problem: string): Error => engineErrors.corrupt({ file: path, offset: 0, problem })
    if (!disk.exists(path)) throw corrupt('the file is missing')
    const file = disk.open(path, this.#options.isReadOnly ? 'read' : 'write')
    try {
      // Without the native addon a mapping is a copy, so the image serves as well.
      const isMapped = disk.kind !== 'javascript'
      const image = new Uint8Array(isMapped ? segmentHeaderBytes : align8(end))
      const header = decodeHeader(path, image, readOrZeros(file, image, 0, image.length, 0))
      if ('problem' in header) throw corrupt(header.problem)
      if (header.storeId !== storeId || header.number !== number) throw corrupt('it does not match its summary')
      if (file.size() < end) throw corrupt(`it has ${file.size()} bytes, not ${end}`)
      const segment = new Segment(header, file, image, end)
      Object.assign(segment.lastBatch, lastBatch)
      segment.markDurable(end)
      segment.unverifiedEnd = end
      if (isMapped) log.map(segment)
      return segment
    } catch (error) {
      file.close()
      throw error
    }
  }
}

function placeFields({ position, revision, offset }: BatchLocation): [number, number, number] {
  return [position, revision, offset]
}

function keyOf(segment: number): Uint8Array {
  const key = Buffer.alloc(5, section.segment)
  key.writeUInt32BE(segment, 1)
  return key
}
