/** Import records read from another store's directory. An entry that OrbitKV would reject is reported with its key. */

import type { FolderSource, SourceEntry } from './folder-source.ts'
import type { Entry } from './formats/mapping.ts'
import type { RecordCount, Records } from './import.ts'
import { entryProblem } from './limits.ts'

/** A record that cannot be imported, identified by its key. */
export interface KeyFault {
  readonly problem: string
  readonly key: Uint8Array
}

export interface FolderPosition extends RecordCount {
  /** The key of the last record; undefined before the first. */
  readonly lastKey: Uint8Array | undefined
  /** Approximate progress, in the unit of the source's `total`. */
  readonly done: number
}

export class FolderRecords implements Records<FolderPosition, KeyFault> {
  readonly #source: FolderSource
  readonly #pages: AsyncIterator<readonly SourceEntry[]>
  readonly #valueBytesMax: number | undefined
  #page: readonly SourceEntry[] = []
  #next = 0
  #position: FolderPosition

  constructor(source: FolderSource, valueBytesMax: number | undefined, from: FolderPosition) {
    this.#source = source
    this.#pages = source.pages(from.lastKey)[Symbol.asyncIterator]()
    this.#valueBytesMax = valueBytesMax
    this.#position = from
  }

  get position(): FolderPosition {
    return this.#position
  }

  next(): { readonly entry: Entry } | KeyFault | undefined {
    const found = this.#page[this.#next]
    if (found === undefined) return undefined
    const { key, value } = found
    this.#next++
    this.#position = { ...this.#position, records: this.#position.records + 1, lastKey: key }
    const problem = found.problem ?? entryProblem(found, this.#valueBytesMax)
    return problem === undefined ? { entry: { key, value, expiresAt: 0 } } : { problem, key }
  }

  rejecter(): (problem: string) => KeyFault {
    const { key } = this.#page[this.#next - 1]
    return (problem) => ({ problem, key })
  }

  async more(): Promise<boolean> {
    const { records, lastKey } = this.#position
    if (lastKey !== undefined)
      this.#position = { ...this.#position, done: await this.#source.progressAfter(lastKey, records) }
    const { done, value } = await this.#pages.next()
    if (done === true) return false
    this.#page = value
    this.#next = 0
    return true
  }

  async close(): Promise<void> {
    await this.#pages.return?.()
  }
}
