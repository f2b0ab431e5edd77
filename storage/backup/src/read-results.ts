/**
 * Records the results of reading pieces: which are lost, and which log positions the others hold. Manifests alone cannot
 * prove that a log is continuous, so `verify` and `restore` both check their plans against these results.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import { batchHeader, batchHeaderBytes, batchMagic, segmentHeaderBytes } from '@orbitkv/log'
import { fileId, type Piece } from './manifest.ts'

/** The log positions of the batches whose headers end within a piece. */
export interface Span {
  /** The first and last position. Both are undefined if no batch header ends within the piece. */
  readonly first: number | undefined
  readonly last: number | undefined
  /** The file offset of the next batch. `partial` is the part of its header that this piece holds. */
  readonly next: number
  readonly partial: Uint8Array
}

const lossCodes = ['objects.not_found', 'objects.corrupt', 'backup.damaged']
const withheldCodes = ['objects.denied', 'objects.refused', 'objects.no_encryption']
const keyCodes = ['backup.needs_key', 'backup.wrong_key', 'backup.not_encrypted']

/** Whether a read error means that only this object is lost or damaged. */
export function isLoss(error: unknown): error is OrbitError {
  return error instanceof OrbitError && lossCodes.includes(error.code)
}

/** Whether the service has an object but will not return it, as in an archive tier or under a disabled KMS key. */
export function isWithheld(error: unknown): error is OrbitError {
  return error instanceof OrbitError && withheldCodes.includes(error.code)
}

/** Whether an error concerns the encryption key. If the key is known to be right, the object is damaged. */
export function isKeyError(error: unknown): error is OrbitError {
  return error instanceof OrbitError && keyCodes.includes(error.code)
}

/** Whether a target refuses a backup because of its key. */
export function isWrongKey(error: unknown): boolean {
  return isKeyError(error) || hasCode(error, 'backup.other_key')
}

export class ReadResults {
  readonly #losses = new Map<string, Error>()
  readonly #spans = new Map<string, Span>()

  lossOf(piece: Piece): Error | undefined {
    return this.#losses.size === 0 ? undefined : this.#losses.get(idOf(piece))
  }

  /** Undefined if the piece has not been read. */
  spanOf(piece: Piece): Span | undefined {
    return this.#spans.get(idOf(piece))
  }

  /** Records why a piece could not be read. Rethrows errors that do not concern the piece, such as network failures. */
  addLoss(piece: Piece, error: unknown): Error {
    // A key error means damage here, because the same key decrypted the manifest that lists the piece.
    if (!isLoss(error) && !isKeyError(error)) throw error
    this.#losses.set(idOf(piece), error)
    return error
  }

  /** Records a piece's log positions. One backup's pieces of a segment must be added in order, because batches span them. */
  addBytes(piece: Piece, bytes: Uint8Array): void {
    if (piece.kind !== 'log') return
    const before = this.#spans.get(idOf({ ...piece, to: piece.from }))
    let next = before?.next ?? Math.max(piece.from, segmentHeaderBytes)
    let [first, last]: (number | undefined)[] = []
    const headerAt = (offset: number): Uint8Array => {
      const own = bytes.subarray(Math.max(0, offset - piece.from), offset - piece.from + batchHeaderBytes)
      return offset < piece.from && before !== undefined ? Buffer.concat([before.partial, own]) : own
    }
    while (next + batchHeaderBytes <= piece.to) {
      const header = headerAt(next)
      const view = new DataView(header.buffer, header.byteOffset, header.length)
      const batchBytes = view.getUint32(batchHeader.batchBytes, true)
      if (view.getUint32(batchHeader.magic, true) !== batchMagic || batchBytes < batchHeaderBytes) {
        // A segment may end in zeros.
        next = Number.POSITIVE_INFINITY
        break
      }
      last = Number(view.getBigUint64(batchHeader.position, true))
      first ??= last
      next += batchBytes
    }
    this.#spans.set(idOf(piece), { first, last, next, partial: Uint8Array.from(headerAt(next)) })
  }
}

function idOf(piece: Piece): string {
  return `${piece.sequence}-${fileId(piece)}-${piece.to}`
}
