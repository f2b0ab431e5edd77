/**
 * How many clients the workers of a node have together, for the limit that holds for all of them: a number in memory that they
 * share. Two that accept in the same moment may both take the last place.
 */

export class ClientCount {
  /** For another thread to make its own of. */
  readonly memory: SharedArrayBuffer
  readonly #count: Int32Array

  constructor(memory = new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)) {
    this.memory = memory
    this.#count = new Int32Array(memory)
  }

  get value(): number {
    return Atomics.load(this.#count, 0)
  }

  add(clients: number): void {
    Atomics.add(this.#count, 0, clients)
  }
}
