/**
 * The cold objects that an open store points to, which its backups must copy. They come from the store's data, since the tier
 * catalog may be old or missing.
 *
 * Invariant: only an offload adds a pointer, so one scan and the uploads since then cover every later state.
 */

import type { ColdWriter, Pause } from './tiers.ts'

export interface ReferenceSource {
  /** False only if the store certainly has no pointer. `isTiered` says whether it has a tier catalog. */
  mayHavePointers(isTiered: boolean): boolean
  /** Finds the objects that the store points to. It may run beside a tiering pass, and in a read-only store. */
  scan(pause: Pause): Promise<ReadonlySet<string>>
}

export class ColdReferences {
  readonly #source: ReferenceSource
  #scanned: ReadonlySet<string> | undefined
  #uploaded = new Set<string>()

  constructor(source: ReferenceSource) {
    this.#source = source
  }

  /** Sets that together have every object that the store points to. Undefined if that takes a `scan`. */
  known(isTiered: boolean): readonly ReadonlySet<string>[] | undefined {
    if (this.#scanned !== undefined) return [this.#scanned, this.#uploaded]
    return this.#source.mayHavePointers(isTiered) ? undefined : [this.#uploaded]
  }

  async scan(pause: Pause): Promise<void> {
    const found = await this.#source.scan(pause)
    // The result of a pass takes precedence, because the pass may have deleted every other object.
    this.#scanned ??= found
  }

  /** Takes the result of a scan during which no offload ran. */
  reset(found: ReadonlySet<string>): void {
    this.#scanned = found
    this.#uploaded = new Set()
  }

  /** A writer that notes each object once it is uploaded, which is before the store points to it. */
  track(writer: ColdWriter): ColdWriter {
    const pending = new Set<string>()
    return {
      accepts: (record) => writer.accepts(record),
      add(record) {
        const pointer = writer.add(record)
        pending.add(pointer.object)
        return pointer
      },
      get isFull() {
        return writer.isFull
      },
      upload: async () => {
        await writer.upload()
        for (const object of pending) this.#uploaded.add(object)
        pending.clear()
      },
    }
  }
}
