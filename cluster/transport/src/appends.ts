/**
 * The `append` calls of one link, as fixed frames with callbacks. Every replication round makes two for each follower,
 * so they bypass the codec and the channel. Spec: docs/formats/peer-v3.md
 */

import { InFlightMap } from '@orbitkv/base'
import { align8, layout, u32, u64 } from '@orbitkv/bytes'
import { fromPlainError, type PlainError, routingErrors, toPlainError } from '@orbitkv/routing'
import { peerErrors } from './errors.ts'
import { fixedTagMin, type Link } from './link.ts'

export type AppendBody = readonly [shard: number, election: string, committed: number, batches: Uint8Array | undefined]

export interface AppendCaller {
  onDurable(position: number): void
  onError(error: unknown): void
}

/** An append that failed is answered with this value, in an ordinary frame. */
export interface AppendFailure {
  readonly failed: number
  readonly error: PlainError
}

const tags = { append: fixedTagMin, acknowledgement: fixedTagMin + 1 } as const
const headBytes = 24
/** The position is a double. The text of the election follows the head of an append. */
const head = layout('fixed frame', headBytes, {
  checkedBytes: u32(0),
  tag: u32(4),
  id: u32(8),
  shard: u32(12),
  position: u64(16),
})

export class Appends {
  readonly #link: Link
  readonly #serve: (body: AppendBody) => unknown
  readonly #sendPoint: () => Promise<void>
  readonly #callers = new InFlightMap<number, AppendCaller>()
  #lastId = 0
  #serving = 0
  #isFlushDue = false

  /** The frames of one turn go out together, once `sendPoint` resolves. */
  constructor(link: Link, serve: (body: AppendBody) => unknown, sendPoint: () => Promise<void>) {
    this.#link = link
    this.#serve = serve
    this.#sendPoint = sendPoint
  }

  get hasCalls(): boolean {
    return this.#callers.size + this.#serving > 0
  }

  /** Copies the batches before it returns. Throws `peer.bad_message` if they exceed a frame. */
  send([shard, election, committed, batches]: AppendBody, caller: AppendCaller): void {
    const id = (this.#lastId + 1) >>> 0
    this.#lastId = id
    const checkedBytes = headBytes + Buffer.byteLength(election)
    const payload = this.#begin(tags.append, id, checkedBytes, batches)
    payload.writeUInt32LE(shard, head.shard)
    payload.writeDoubleLE(committed, head.position)
    payload.write(election, headBytes)
    this.#link.endFixed()
    this.#callers.set(id, caller)
  }

  /** Takes a fixed frame whose checksum is verified. */
  receive(payload: Buffer, checkedBytes: number): void {
    const tag = payload[head.tag]
    const hasBatches = payload.length > checkedBytes
    const isWhole = checkedBytes >= headBytes && (!hasBatches || payload.length > align8(checkedBytes))
    const isKnown = tag === tags.append || (tag === tags.acknowledgement && payload.length === headBytes)
    if (!isWhole || !isKnown) throw peerErrors.bad_message({ problem: `malformed frame with tag ${tag}` })
    const id = payload.readUInt32LE(head.id)
    const position = payload.readDoubleLE(head.position)
    if (tag === tags.acknowledgement) {
      this.#callers.take(id)?.onDurable(position)
      return
    }
    const election = payload.toString('utf8', headBytes, checkedBytes)
    const batches = hasBatches ? payload.subarray(align8(checkedBytes)) : undefined
    void this.#answer(id, [payload.readUInt32LE(head.shard), election, position, batches])
  }

  fail({ failed, error }: AppendFailure): void {
    if (typeof failed !== 'number') throw peerErrors.bad_message({ problem: 'a frame is neither calls nor a failure' })
    const failure = fromPlainError(error)
    this.#callers.take(failed)?.onError(failure)
  }

  close(reason: string): void {
    for (const [id] of this.#callers.list()) this.#callers.take(id)?.onError(routingErrors.outcome_unknown({ reason }))
  }

  async #answer(id: number, body: AppendBody): Promise<void> {
    this.#serving++
    try {
      const durable = (await this.#serve(body)) as number
      this.#begin(tags.acknowledgement, id, headBytes).writeDoubleLE(durable, head.position)
      this.#link.endFixed()
    } catch (error) {
      this.#sendFailure({ failed: id, error: toPlainError(error) })
    }
    this.#serving--
  }

  #sendFailure(failure: AppendFailure): void {
    try {
      this.#link.send(failure)
    } catch (error) {
      this.#link.close(error as Error)
    }
  }

  #begin(tag: number, id: number, checkedBytes: number, batches?: Uint8Array): Buffer {
    const payload = this.#link.beginFixed(checkedBytes, batches)
    payload.writeUInt32LE(tag, head.tag)
    payload.writeUInt32LE(id, head.id)
    if (!this.#isFlushDue) void this.#sendPoint().then(this.#flush)
    this.#isFlushDue = true
    return payload
  }

  readonly #flush = (): void => {
    this.#isFlushDue = false
    this.#link.flush()
  }
}
