/**
 * Reads the records of a file as store entries. Each step is an entry or a rejected record, with its line.
 *
 * The reader holds back its first records until it has checked `aheadRecords` of them. A doubt about the file, or a repeated key,
 * among those stops an import before its first write. To resume, a new reader reads the file again up to the saved position,
 * since it must know the keys before it.
 */

import { crc32 } from 'node:zlib'
import { MiB } from '@orbitkv/base'
import { shortText } from '@orbitkv/base/text'
import { decodeText, encodeText, equalBytes } from '@orbitkv/bytes'
import { toTyped } from '@orbitkv/codecs'
import { cliErrors } from './errors.ts'
import { correctOrSkip, type Layout, type LayoutFlags, openLayout } from './formats/layout.ts'
import { type Entry, hasRowKey, joinsColumns } from './formats/mapping.ts'
import { fatal, isProblem, type Problem, Window } from './formats/window.ts'
import type { Destinations } from './keyspaces/destinations.ts'
import { entryProblem } from './limits.ts'
import { hashOf, RepeatedKeys } from './repeated-keys.ts'
import type { Blocks } from './source.ts'

export const aheadRecords = 20_000
const aheadBytes = 8 * MiB
const skipAdvice = 'skip such records with --on-error skip'

export type RecordFault = Problem

/** A reader's position, always between two records. */
export interface Position {
  /** Bytes of text from the start of the file. */
  readonly offset: number
  /** Records read so far, including rejected ones. */
  readonly records: number
  /** A hash of the entries so far. It changes if the file does, or if a flag changes how it is read. */
  readonly digest: number
}

type Placed = Position & Pick<Problem, 'line' | 'raw'>
export type Step = Placed & ({ readonly entry: Entry } | RecordFault)

export interface RecordReaderOptions extends LayoutFlags {
  readonly file: string
  readonly destinations: Destinations
  readonly valueBytesMax?: number | undefined
  /** Whether a record may replace an earlier one of the file, or the stored value of a key with `{row}`. */
  readonly replaces?: boolean
  /** Whether the import goes on after a rejected record. */
  readonly skips?: boolean
  /** Whether an export reads its own file, whose last record may be cut off. No record is held back then. */
  readonly isResumedExport?: boolean
  /** Reads what the target has under the keys of some entries. */
  readonly storedValues?: (entries: readonly Entry[]) => Promise<readonly (Uint8Array | undefined)[]>
}

export class RecordReader {
  position: Position = { offset: 0, records: 0, digest: 0 }
  readonly #options: RecordReaderOptions
  readonly #window: Window
  readonly #layout: Layout
  readonly #unused: ReadonlySet<string>
  readonly #keys: RepeatedKeys | undefined
  #steps: Step[] = []
  #taken = 0
  /** The position after the last of the steps. */
  #read: Position
  #isEnded = false

  private constructor(options: RecordReaderOptions, window: Window, layout: Layout, unused: ReadonlySet<string>) {
    this.#options = options
    this.#window = window
    this.#layout = layout
    this.#unused = unused
    this.#keys = options.replaces || hasRowKey(options.mapping) ? undefined : new RepeatedKeys()
    this.#read = this.position
  }

  /** Reads the header, if the format has one. Errors: `cli.bad_record`, `cli.key_needed`, `cli.no_key_column`. */
  static async open(options: RecordReaderOptions, blocks: Blocks): Promise<RecordReader> {
    const window = await Window.open(blocks)
    const unused = new Set<string>()
    try {
      const layout = await openLayout(window, options, { ...options, unused })
      if ('problem' in layout) throw recordError(options.file, layout)
      return new RecordReader(options, window, layout, unused)
    } catch (error) {
      // A pipe may be waiting for its writer.
      window.close().catch(() => undefined)
      throw error
    }
  }

  /** What was detected or left out. */
  get notes(): string[] {
    const unused = [...this.#unused].join(', ').slice(0, 1000)
    return [...this.#layout.notes(), ...(unused === '' ? [] : [`--value leaves out ${unused}`])]
  }

  /** A hint for a file that is one valid record, but also has an array of objects. */
  get advice(): string[] {
    const { nestedArray } = this.#layout
    if (nestedArray === undefined || this.position.records !== 1) return []
    return [`if the records are nested in the array ${nestedArray}, import the file with --array ${nestedArray}`]
  }

  /** Returns the next entry or rejected record, or undefined if the caller must first read input with `more`. */
  next(): Step | undefined {
    const step = this.#steps[this.#taken]
    if (step === undefined) return undefined
    this.#taken++
    this.position = step
    return step
  }

  /** Returns a function that describes the entry that `next` has just returned as a rejected record, now or later. */
  rejecter(): (problem: string) => RecordFault {
    const { line, raw } = this.#steps[this.#taken - 1]
    return (problem) => ({ problem, line, column: 1, raw })
  }

  /** Reads further records; false at the end of the file. */
  async more(): Promise<boolean> {
    if (this.#isEnded) return false
    const isFirst = this.#read.records === 0 && !this.#options.isResumedExport
    const { offset } = this.#window
    this.#steps = []
    this.#taken = 0
    do await this.#readBlock(Number.POSITIVE_INFINITY, this.#options.skips === true)
    while (isFirst && !this.#isEnded && this.#steps.length < aheadRecords && this.#window.offset - offset < aheadBytes)
    if (!this.#options.replaces && hasRowKey(this.#options.mapping)) await this.#refuseStored()
    // A misread quote may be what has caused a clash.
    const faults = this.#steps.filter((step) => 'problem' in step)
    let doubt = this.#layout.doubt()
    const misread = faults.find(({ isFatal }) => isFatal)
    if (doubt !== undefined && misread === undefined) {
      await this.#layout.surveyRest?.()
      doubt = this.#layout.doubt()
    }
    if (isFirst) doubt = this.#withKeyDoubt(doubt)
    const clash = faults.find(({ isClash }) => isClash && !this.#options.skips)
    const first = misread ?? (doubt && { ...this.position, ...doubt }) ?? clash
    if (first !== undefined && (isFirst || doubt !== undefined)) this.#steps = [first]
    return true
  }

  /** Moves behind the first records without returning them. It stops early if the file has fewer that can be read. */
  async skip(records: number): Promise<void> {
    while (this.#read.records < records && !this.#isEnded) {
      await this.#readBlock(records, true)
      this.#steps = []
    }
    this.position = this.#read
  }

  close(): Promise<void> {
    return this.#window.close()
  }

  async #readBlock(recordsMax: number, skips: boolean): Promise<void> {
    const { destinations } = this.#options
    while (this.#read.records < recordsMax) {
      let parsed = this.#layout.next(this.#read.records + 1)
      if (parsed === undefined) {
        this.#isEnded = this.#window.final
        return this.#isEnded ? undefined : this.#window.more()
      }
      if (!isProblem(parsed) && 'definitions' in parsed.record) {
        let problem: string | undefined
        for (const definition of parsed.record.definitions) problem ??= await destinations.define(definition)
        if (problem === undefined) continue
        parsed = fatal(parsed.line, problem, 'import it elsewhere, or one keyspace under another name with --keyspace')
      }
      const step = isProblem(parsed)
        ? this.#rejected(parsed)
        : this.#checked(parsed.record as Entry, parsed.line, parsed.raw)
      this.#steps.push(step)
      this.#read = step
      this.#isEnded = 'problem' in step && (step.isFatal === true || (!skips && !step.isClash))
      if (this.#isEnded) return
    }
  }

  /** No command changes a key codec, so a new keyspace gets the default one only for keys that are plainly text. */
  #withKeyDoubt(doubt: Problem | undefined): Problem | undefined {
    const steps = this.#steps.filter((step) => 'entry' in step)
    if (!steps[0]?.entry.destination?.hasDefaultKeys) return doubt
    const numbers = steps.filter(({ entry }) => /^-?(?:0|[1-9]\d*)(?:\.\d+)?$/.test(decodeText(entry.key)))
    const isJoined = joinsColumns(this.#options.mapping)
    if (!isJoined && 2 * numbers.length <= steps.length) return doubt
    const codecs = isJoined ? 'tuple, or "partitioned tuple"' : 'one of numbers, such as u32 or u64'
    const advice = `pass --key-codec with the codec of the application's keys: utf8 for texts, or ${codecs}`
    if (doubt !== undefined) return { ...doubt, advice: `${doubt.advice}; since the keyspace is new, also ${advice}` }
    return fatal(
      steps[0].line,
      `the keyspace is new, and its keys ${isJoined ? 'have several columns' : 'look like numbers'}`,
      advice,
    )
  }

  #rejected(fault: RecordFault): Step {
    const { records, digest } = this.#read
    return { ...fault, offset: this.#window.offset, records: records + 1, digest: mix(digest, 0) }
  }

  #checked(entry: Entry, line: number, raw: Uint8Array): Step {
    const problem = entryProblem(entry, this.#options.valueBytesMax)
    if (problem !== undefined) return this.#rejected({ problem, line, column: 1, raw })
    const seed = entry.destination?.number ?? 0
    const high = hashOf(entry.key, seed, 0x9e3779b1)
    const checksum = crc32(entry.value, entry.expiresAt >>> 0)
    const earlier = this.#keys?.add(high, hashOf(entry.key, seed, 0x85ebca6b), checksum, line)
    if (earlier) {
      const advice = `add a column or {row} to --key to keep both, pass --replace if the last one counts, or ${skipAdvice}`
      const problem = `the key ${shownKey(entry)} has another value in line ${earlier}`
      return this.#rejected({ problem, advice, isClash: true, line, column: 1, raw })
    }
    const { records, digest } = this.#read
    return {
      entry,
      line,
      raw,
      offset: this.#window.offset,
      records: records + 1,
      digest: mix(mix(digest, high), checksum),
    }
  }

  /** A record's number is no identity, so a different value under such a key most likely comes from another file. */
  async #refuseStored(): Promise<void> {
    const entries = this.#steps.flatMap((step) => ('entry' in step ? step.entry : []))
    const stored = entries.length === 0 ? [] : ((await this.#options.storedValues?.(entries)) ?? [])
    let index = 0
    this.#steps = this.#steps.map((step) => {
      if (!('entry' in step)) return step
      const value = stored[index++]
      if (value === undefined || equalBytes(value, step.entry.value)) return step
      const { entry, ...placed } = step
      const advice = `give this file other keys with --key-template, or pass --replace to overwrite them`
      return {
        ...placed,
        problem: `the target has another value under ${shownKey(entry)}`,
        advice,
        isClash: true,
        column: 1,
      }
    })
  }
}

function mix(digest: number, hash: number): number {
  const mixed = Math.imul(digest ^ hash, 0x9e3779b1) + 1
  return mixed ^ (mixed >>> 15)
}

function shownKey({ key, destination }: Entry): string {
  return shortText(destination === undefined ? key : encodeText(toTyped(destination.codecs.key, key)))
}

export function recordError(file: string, { line, column, problem, advice }: Omit<Problem, 'raw'>): Error {
  return cliErrors.bad_record({ file, line, column, problem, advice: advice ?? correctOrSkip })
}
