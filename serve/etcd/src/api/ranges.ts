/**
 * Handles the Range and Txn RPCs. The shard returns a large read-only result in parts, all at one revision. The parts
 * are collected here as encoded pages, because gRPC needs a message's total length before it can send the message.
 */

import { GiB, MiB, second } from '@orbitkv/base'
import { type Call, type Init, PagedResponse, Pages, type WithPages } from '@orbitkv/grpc'
import { TimeSlice } from '@orbitkv/runtime'
import type { EncodedPart } from '../shard/paged-reads.ts'
import {
  comparatorOf,
  limitOf,
  pageBytesMax,
  type RangePart,
  type RangeRest,
  ReadBudget,
  withoutValue,
} from '../shard/range.ts'
import { isSerializable } from '../shard/txn.ts'
import { failures } from '../wire/failures.ts'
import { type KeyValue, type RangeRequest, RangeResponse, type TxnRequest, type TxnResponse } from '../wire/kv.ts'
import type { Backend } from './backend.ts'
import { isWrite } from './recorded-keys.ts'

/** Limit on the total size of the large replies that one listener is building or sending. */
const heldBytesMax = 2 * GiB
/** What a reply reserved before it ran. Beyond that, replies grow one at a time once they fill the room. */
const reservedBytes = 4 * MiB
/** A reply loses its turn once it builds and sends less than `turnBytesMin` in this time, as for a stalled reader. */
const turnCheckMs = 3 * second
const turnBytesMin = MiB
/** A reply must continue before the hold on its revision ends. */
const turnWaitMsMax = 120 * second

type FirstPart = RangePart & Pick<RangeResponse, 'header'>

export class Ranges {
  readonly #backend: Backend
  #heldBytes = 0
  #lastTurn: Promise<unknown> = Promise.resolve()

  constructor(backend: Backend) {
    this.#backend = backend
  }

  async range(request: RangeRequest, call: Call): Promise<Init<RangeResponse> | PagedResponse<RangeResponse>> {
    const backend = this.#backend
    const sent = request.range_end.length === 0 ? request : { ...request, mayPage: true }
    const caller = backend.callerOf(call)
    const first = await (request.serializable
      ? backend.callAny('range', sent, caller)
      : backend.call('range', sent, caller, call.remainingMs))
    if (first.rest === undefined) return first
    return new PagedResponse<RangeResponse>(await this.#replyTo(call).range(first))
  }

  async txn(request: TxnRequest, call: Call): Promise<Init<TxnResponse> | PagedResponse<TxnResponse>> {
    const backend = this.#backend
    const sent = { ...request, mayPage: true }
    const caller = backend.callerOf(call)
    // Unlike etcd, do not treat a Txn with only comparisons as serializable: its client did not ask for a stale read.
    const mayBeStale = request.success.length + request.failure.length > 0 && isSerializable(request)
    const first = await (mayBeStale
      ? backend.callAny('serializableTxn', sent, caller)
      : backend.call('txn', sent, caller, call.remainingMs, call.job))
    if (isComplete(first)) return first
    return new PagedResponse<TxnResponse>(await this.#replyTo(call).txn(first))
  }

  #replyTo(call: Call): LargeReply {
    const { signal, client } = call
    let bytes = 0
    let turn: Promise<void> | undefined
    signal.addEventListener('abort', () => {
      this.#heldBytes -= bytes
    })
    return new LargeReply(this.#backend, call, (pageBytes) => {
      signal.throwIfAborted()
      if (this.#heldBytes + pageBytes > heldBytesMax) throw failures.tooManyRequests()
      this.#heldBytes += pageBytes
      bytes += pageBytes
      client?.room.noteProgress()
      const isFull = client !== undefined && this.#heldBytes > client.room.bytesMax
      if (isFull && bytes > reservedBytes) turn ??= this.#takeTurn(call, () => bytes + (call.pagedBytesSent ?? 0))
      return turn
    })
  }

  /** Waits for the earlier turns. This one lasts until its call ends, or until it stalls. */
  async #takeTurn({ signal, client }: Call, progressBytes: () => number): Promise<void> {
    const { clock } = this.#backend
    const earlier = this.#lastTurn
    const ended = Promise.withResolvers<void>()
    this.#lastTurn = earlier.then(() => ended.promise)
    signal.addEventListener('abort', () => ended.resolve())
    let timer = clock.after(turnWaitMsMax, ended.resolve)
    await Promise.race([earlier, ended.promise])
    timer.cancel()
    const watch = (bytesBefore: number): void => {
      client?.room.noteProgress()
      timer = clock.after(turnCheckMs, () =>
        progressBytes() - bytesBefore < turnBytesMin ? ended.resolve() : watch(progressBytes()),
      )
    }
    watch(progressBytes())
    void ended.promise.then(() => timer.cancel())
  }
}

/** The most entries that the ranges of a read may return. Writes and reads of single keys get 0, so they never wait for room. */
export function entriesListedBy(operation: string, request: unknown): number {
  if (operation === 'Range') {
    const range = request as RangeRequest
    return range.range_end.length === 0 || range.count_only ? 0 : limitOf(range)
  }
  if (operation !== 'Txn' || isWrite(operation, request)) return 0
  const { success, failure } = request as TxnRequest
  return [...success, ...failure].reduce((sum, { request_range }) => sum + entriesListedBy('Range', request_range), 0)
}

function isComplete({ responses }: Pick<TxnResponse, 'responses'>): boolean {
  return responses.every(({ response_range, response_txn }) =>
    response_txn ? isComplete(response_txn) : (response_range as FirstPart | undefined)?.rest === undefined,
  )
}

/**
 * Fetches the remaining parts of a large read. If the consumer stops early, tells the shard that it no longer needs to
 * keep the read's revision.
 */
export async function* remainingParts(
  backend: Backend,
  first: RangeRest | undefined,
  { peer }: Call,
): AsyncGenerator<EncodedPart> {
  const connection = backend.connectionOf(peer)
  let rest = first
  try {
    while (rest !== undefined) {
      const request = { ...rest, connection }
      // Only the leader can pin (hold) a revision, so a read that has a hold must continue on the leader.
      const part: EncodedPart = await (rest.hold === undefined
        ? backend.callReplica('rangePage', request, 'server')
        : backend.call('rangePage', request, 'server'))
      rest = part.rest
      yield part
    }
  } finally {
    // If this call fails, the pin on the revision expires by itself.
    if (rest?.hold !== undefined) backend.call('endRange', rest, 'server').catch(() => {})
  }
}

class LargeReply {
  readonly #backend: Backend
  readonly #call: Call
  readonly #reserve: (bytes: number) => Promise<void> | undefined
  readonly #budget = new ReadBudget()
  readonly #slice: TimeSlice

  constructor(backend: Backend, call: Call, reserve: (bytes: number) => Promise<void> | undefined) {
    this.#backend = backend
    this.#call = call
    this.#reserve = reserve
    this.#slice = new TimeSlice(backend.clock, backend.connectionOf(call.peer))
  }

  async txn(first: TxnResponse): Promise<WithPages<TxnResponse>> {
    const responses = first.responses.map(async (response) => {
      const { response_range, response_txn } = response
      if (response_txn) return { response_txn: await this.txn(response_txn) }
      return response_range ? { response_range: await this.range(response_range) } : response
    })
    return { ...first, responses: await Promise.all(responses) }
  }

  async range(first: FirstPart): Promise<WithPages<RangeResponse>> {
    const { header, kvs, rest } = first
    let { more, count } = first
    const pages = [RangeResponse.encode({ kvs })]
    for await (const part of remainingParts(this.#backend, rest, this.#call)) {
      this.#budget.chargeBytes(part.page.length)
      await this.#reserve(part.page.length)
      pages.push(part.page)
      more ||= part.more
      count += part.count
    }
    if (rest?.sortAs === undefined) return { header, kvs: new Pages(pages), more, count }
    const limit = limitOf(rest.sortAs)
    const sorted = await this.#sort(pages, rest.sortAs)
    return { header, kvs: await this.#encode(sorted.slice(0, limit), rest.sortAs), more: sorted.length > limit, count }
  }

  /**
   * Sorts the pages' keys with a stable merge sort. Keeps one key beyond the limit, so that the caller can set `more`.
   */
  async #sort(pages: readonly Uint8Array[], request: RangeRequest): Promise<KeyValue[]> {
    const compare = comparatorOf(request) as (a: KeyValue, b: KeyValue) => number
    const countMax = limitOf(request) + 1
    const budget = new ReadBudget()
    const sortPages = async (from: number, to: number): Promise<KeyValue[]> => {
      if (to - from === 1) {
        await this.#slice.next()
        this.#call.signal.throwIfAborted()
        const kvs = RangeResponse.decode(pages[from]).kvs.sort(compare)
        return kvs.slice(0, countMax).map((kv) => budget.charge(kv))
      }
      const middle = (from + to) >>> 1
      const [left, right] = [await sortPages(from, middle), await sortPages(middle, to)]
      const merged: KeyValue[] = []
      for (let l = 0, r = 0; merged.length < Math.min(countMax, left.length + right.length); ) {
        const isLeft = r === right.length || (l < left.length && compare(left[l]!, right[r]!) <= 0)
        merged.push(isLeft ? left[l++]! : right[r++]!)
        if (this.#slice.isOver()) await this.#slice.next()
      }
      return merged
    }
    return sortPages(0, pages.length)
  }

  async #encode(sorted: readonly KeyValue[], { keys_only }: RangeRequest): Promise<Pages> {
    const pages: Uint8Array[] = []
    let kvs: KeyValue[] = []
    let bytes = 0
    for (const kv of sorted) {
      kvs.push(keys_only ? withoutValue(kv) : kv)
      bytes += kv.key.length + kv.value.length
      if (bytes < pageBytesMax && !this.#slice.isOver()) continue
      pages.push(RangeResponse.encode({ kvs }))
      kvs = []
      bytes = 0
      await this.#slice.next()
    }
    return new Pages([...pages, RangeResponse.encode({ kvs })])
  }
}
