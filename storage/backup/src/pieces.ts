/** Finds the backed-up pieces that cover a file, and how far they reach. */

import { type BackedUpFile, fileId, type Piece } from './manifest.ts'

export class PieceIndex {
  readonly #byFile = new Map<string, Piece[]>()

  constructor(pieces: Iterable<Piece> = []) {
    for (const piece of pieces) {
      const id = fileId(piece)
      const known = this.#byFile.get(id)
      if (known === undefined) this.#byFile.set(id, [piece])
      else known.push(piece)
    }
  }

  /**
   * The contiguous pieces from the start of a file, and the offset where they end. A sorted file must be covered completely
   * or not at all: it is written once, so a different length means a different file.
   */
  cover(file: BackedUpFile): { readonly pieces: readonly Piece[]; readonly end: number } {
    const known = this.#piecesOf(file).toSorted((one, other) => one.from - other.from)
    const pieces: Piece[] = []
    let end = 0
    for (let next = 0; end < file.bytes; ) {
      // Greedily take the piece that starts by `end` and reaches furthest. The others cannot help later.
      let best: Piece | undefined
      for (; next < known.length && known[next].from <= end; next++) {
        const piece = known[next]
        const fits = file.kind === 'log' || piece.to <= file.bytes
        if (fits && piece.to > (best?.to ?? end)) best = piece
      }
      if (best === undefined) break
      pieces.push(best)
      end = best.to
    }
    if (file.kind === 'sorted' && end !== file.bytes) return { pieces: [], end: 0 }
    return { pieces, end }
  }

  /**
   * Returns the pieces that may be used for a file. A repair can shorten a sorted file without changing its number or
   * seed, so a sorted file uses only the pieces of the last backup that copied it at this length.
   */
  #piecesOf(file: BackedUpFile): readonly Piece[] {
    const pieces = this.#byFile.get(fileId(file)) ?? []
    if (file.kind !== 'sorted') return pieces
    const last = pieces.findLast(({ to }) => to === file.bytes)
    return pieces.filter(({ sequence }) => sequence === last?.sequence)
  }
}
