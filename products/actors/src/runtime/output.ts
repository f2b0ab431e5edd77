/**
 * Buffers a shard's recent `ctx.stream` output, in memory only. The buffer covers the gap between two polls, and lets a
 * retry of a running call read its output from the start. When the buffer is full, the oldest output is dropped, so a
 * slow reader never slows a method down.
 */

import { MiB, minute } from '@orbitkv/base'
import type { OutputChunk } from '../protocol-clients.ts'

const actorBytesMax = 4 * MiB
const shardBytesMax = 64 * MiB
const chunkOverheadBytes = 128
/** How long output is kept after an actor's last chunk. */
const keptMs = minute

export interface BufferedChunk extends OutputChunk {
  readonly mark: string
  /** The sequence number of the actor's newest event when the chunk was sent, for ordering chunks among events. */
  readonly afterEvent: number
}

interface ActorOutput {
  readonly chunks: BufferedChunk[]
  bytes: number
  usedAtMs: number
}

export class OutputBuffer {
  readonly #markPrefix: string
  /** Keyed by the actor's label, least recently used first. */
  readonly #actors = new Map<string, ActorOutput>()
  #count = 0
  #bytes = 0

  /** `markPrefix` distinguishes this buffer's cursors from those of other leaders. */
  constructor(markPrefix: string) {
    this.#markPrefix = markPrefix
  }

  add(label: string, chunk: OutputChunk, afterEvent: number, nowMs: number): void {
    const output = this.#actors.get(label) ?? { chunks: [], bytes: 0, usedAtMs: 0 }
    this.#actors.delete(label)
    this.#actors.set(label, output)
    output.usedAtMs = nowMs
    output.chunks.push({ ...chunk, afterEvent, mark: `${this.#markPrefix} ${this.#count++}` })
    this.#resize(output, bytesOf(chunk))
    while (output.bytes > actorBytesMax) this.#resize(output, -bytesOf(output.chunks.shift()!))
    if (this.#bytes > shardBytesMax) this.trim(nowMs)
  }

  /**
   * Returns the chunks after a cursor. If the cursor's chunk was dropped, or the cursor is from another leader, it
   * returns all the actor's buffered chunks.
   */
  after(label: string, mark: string): BufferedChunk[] {
    const chunks = this.#actors.get(label)?.chunks ?? []
    return mark === 'now' ? [] : chunks.slice(chunks.findLastIndex((chunk) => chunk.mark === mark) + 1)
  }

  newestMark(label: string): string {
    return this.#actors.get(label)?.chunks.at(-1)?.mark ?? ''
  }

  trim(nowMs: number): void {
    for (const [label, output] of this.#actors) {
      if (this.#bytes <= shardBytesMax && nowMs - output.usedAtMs < keptMs) return
      this.#bytes -= output.bytes
      this.#actors.delete(label)
    }
  }

  #resize(output: ActorOutput, bytes: number): void {
    output.bytes += bytes
    this.#bytes += bytes
  }
}

function bytesOf({ text }: OutputChunk): number {
  return text.length + chunkOverheadBytes
}
