/**
 * Buffers a shard's recent `ctx.stream` output, in memory only. The buffer covers the gap between two polls or
 * connections, and lets a retry or a new subscriber read a running call's output from the start.
 * When the buffer is full, the oldest output is dropped, so a
 * slow reader never slows a method down.
 */

import { MiB, minute } from '@orbitkv/base'
import type { OutputChunk } from '../protocol-clients.ts'

const actorBytesMax = 4 * MiB
const shardBytesMax = 64 * MiB
const chunkOverheadBytes = 128
/** How long output is kept after an actor's last chunk, unless the method that sent it is still running. */
const keptMs = minute

export interface BufferedChunk extends OutputChunk {
  readonly mark: string
  /** The sequence number of the actor's newest event when the chunk was sent, for ordering chunks among events. */
  readonly afterEvent: number
}

interface ActorOutput {
  readonly chunks: BufferedChunk[]
  /** The attempts that have sent chunks and are not over. */
  readonly running: Set<string | undefined>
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
    const output = this.#actors.get(label) ?? { chunks: [], running: new Set(), bytes: 0, usedAtMs: 0 }
    this.#actors.delete(label)
    this.#actors.set(label, output)
    output.usedAtMs = nowMs
    output.running.add(chunk.attempt)
    output.chunks.push({ ...chunk, afterEvent, mark: `${this.#markPrefix} ${this.#count++}` })
    this.#resize(output, bytesOf(chunk))
    while (output.bytes > actorBytesMax) this.#resize(output, -bytesOf(output.chunks.shift()!))
    if (this.#bytes > shardBytesMax) this.trim(nowMs)
  }

  end(label: string, attempt: string): void {
    this.#actors.get(label)?.running.delete(attempt)
  }

  /**
   * Returns the chunks after a cursor. If the cursor's chunk was dropped, or the cursor is from another leader, it
   * returns all the actor's buffered chunks. The cursor `start` selects those of the attempts in progress.
   */
  after(label: string, mark: string): BufferedChunk[] {
    const { chunks = [], running } = this.#actors.get(label) ?? {}
    if (mark === 'start') return chunks.filter(({ attempt }) => running!.has(attempt))
    return mark === 'now' ? [] : chunks.slice(chunks.findLastIndex((chunk) => chunk.mark === mark) + 1)
  }

  newestMark(label: string): string {
    return this.#actors.get(label)?.chunks.at(-1)?.mark ?? ''
  }

  trim(nowMs: number): void {
    for (const [label, output] of this.#actors) {
      if (this.#bytes <= shardBytesMax && nowMs - output.usedAtMs < keptMs) return
      this.#actors.delete(label)
      if (output.running.size === 0 || this.#bytes > shardBytesMax) this.#bytes -= output.bytes
      else this.#actors.set(label, Object.assign(output, { usedAtMs: nowMs }))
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
