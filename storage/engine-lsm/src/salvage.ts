/** The readable parts of a damaged tree, for repair. Where a block is lost, values from an older run may reappear. */

import { keyAfter } from '@orbitkv/bytes'
import { type Fault, faultOf, type TableContext, type TableLoss } from '@orbitkv/engine'
import { Block } from './files/block.ts'
import type { OpenFiles } from './files/file-bytes.ts'
import { restOfFile, SortedFile } from './files/sorted-file.ts'
import { type FileMeta, type Manifest, manifestCopyName, manifestName, readManifest } from './manifest.ts'
import { Entry } from './merge.ts'

/** The newer of the manifest and its copy. Throws `engine.corrupt` if neither can be read. */
export function newestManifest({ disk, directory }: TableContext): Manifest {
  const failures: unknown[] = []
  const manifests = [manifestName, manifestCopyName].flatMap((name) => {
    try {
      return readManifest(disk, `${directory}/${name}`)
    } catch (error) {
      if (faultOf(error) === undefined) throw error
      failures.push(error)
      return []
    }
  })
  if (manifests.length === 0) throw failures[0]
  return manifests.reduce((newest, other) => (other.nextFileNumber > newest.nextFileNumber ? other : newest))
}

/** A file without its damaged blocks. It may have none left. */
export class SalvagedFile extends SortedFile {
  readonly #intact: number[] = []

  /** Reads the whole file. */
  constructor(meta: FileMeta, openFiles: OpenFiles, onLoss: (loss: TableLoss) => void) {
    super(meta, openFiles)
    const end = keyAfter(meta.largest)
    let blockCount = 0
    let fault = damageOf(() => {
      blockCount = super.blockCount
    })
    let bytes = fault === undefined ? 0 : meta.bytes
    let start = meta.smallest
    const block = new Block()
    for (let index = 0; index < blockCount; index++) {
      const damage = damageOf(() => super.loadBlock(index, block, false, restOfFile))
      if (damage !== undefined) {
        fault ??= damage
        bytes += Math.round(meta.bytes / blockCount)
        continue
      }
      if (fault !== undefined) onLoss({ ...fault, bytes, start, end: keyAt(block, 0) })
      ;[fault, bytes, start] = [undefined, 0, keyAt(block, block.count - 1)]
      this.#intact.push(index)
    }
    if (fault !== undefined) onLoss({ ...fault, bytes, start, end })
  }

  override get blockCount(): number {
    return this.#intact.length
  }

  override findBlock(key: Uint8Array, start: number, end: number): number {
    const index = super.findBlock(key, start, end)
    return Math.max(
      0,
      this.#intact.findLastIndex((intact) => intact <= index),
    )
  }

  override loadBlock(index: number, into: Block): void {
    super.loadBlock(this.#intact[index]!, into, false)
  }
}

function damageOf(read: () => void): Fault | undefined {
  try {
    read()
    return undefined
  } catch (error) {
    const fault = faultOf(error)
    if (fault === undefined) throw error
    return fault
  }
}

function keyAt(block: Block, slot: number): Uint8Array {
  const entry = new Entry()
  block.load(slot, entry)
  return entry.bytes.slice(entry.keyStart, entry.keyEnd)
}
