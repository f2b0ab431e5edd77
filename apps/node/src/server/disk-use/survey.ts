/**
 * Estimates the size of one shard's live records by prefix, within a budget of reads and of time.
 *
 * Each keyspace is first walked in key order. In a large one the walk skips the rest of a prefix after one page, so it
 * meets the prefixes that have few keys, however large their values are. A random sample then stands for the records
 * that the walk did not read. Every read loads first, and the survey rests between slices of about a millisecond.
 */

import { bytesOf, textOf } from '@orbitkv/access'
import { Random, total } from '@orbitkv/base'
import { prefixEnd } from '@orbitkv/bytes'
import { copyKey, fixedKeyspaces, type KeyspaceOwner, type Range, type RecordView } from '@orbitkv/engine'
import { describeNamedKeyspaces } from '@orbitkv/kv'
import { routingErrors } from '@orbitkv/routing'
import { UpkeepJob } from '@orbitkv/runtime'
import { loadAndRun, type Shard } from '@orbitkv/shard'
import { type DescribeKeyspace, defaultKeyspace, type KeyspaceDescription, namedKeyspaceMin } from '@orbitkv/store'
import { type FileGroup, surveyFiles } from './files.ts'

export interface SurveyRequest {
  /** One character per byte, like every name here. */
  readonly prefix: string
  /** The most records to walk, and the most to sample. */
  readonly recordsMax: number
}

/** The records of one kind whose names are the same up to the next `:` or `/` after the requested prefix. */
export interface Group {
  readonly kind: string
  readonly name: string
  bytes: number
  records: number
  /** How many of its records were read. A sampled record counts as many in `records`. */
  reads: number
}

export interface SurveyReply {
  readonly groups: Group[]
  readonly isEstimate: boolean
  readonly diskBytes: number
  /** Nodes below cluster version 4 omit it. */
  readonly files?: readonly FileGroup[]
}

interface Source extends KeyspaceDescription {
  readonly keyspace: number
}

interface Reading {
  readonly key: string
  /** Undefined if the record is outside the requested prefix. */
  readonly group: string | undefined
  readonly bytes: number
  readonly elementBytes: number
}

/** The owners that describe their keyspaces. Each is loaded only if it has records, since it may be disabled. */
const owners: Partial<Record<KeyspaceOwner, () => Promise<{ describeKeyspace: DescribeKeyspace }>>> = {
  store: () => import('@orbitkv/store'),
  redis: () => import('@orbitkv/redis'),
  etcd: () => import('@orbitkv/etcd'),
  actors: () => import('@orbitkv/actors'),
  orders: () => import('@orbitkv/orders'),
}

export const surveyMsMax = 4000
const recordOverheadBytes = 32
const pageRecords = 16
const sliceMs = 1
/** A smaller difference between the collections' headers and their elements is the error of the estimates. */
const unclaimedShareMin = 0.2
/** Longer names are cut, so that a reply stays small. */
const groupCharsMax = 256

export class Survey {
  /** Set before a planned change of role, which waits for the survey to end. */
  isCancelled = false
  readonly #shard: Shard
  readonly #request: SurveyRequest
  readonly #upkeep: UpkeepJob
  readonly #groups = new Map<string, Group>()
  #sliceStartedMs: number
  #isEstimate = false
  /** The size of the elements that have been counted under their collection's key. */
  #claimedBytes = 0

  constructor(shard: Shard, request: SurveyRequest) {
    this.#shard = shard
    this.#request = request
    this.#upkeep = new UpkeepJob(shard.clock)
    this.#sliceStartedMs = shard.clock.monotonic()
  }

  async run(): Promise<SurveyReply> {
    const { clock, store } = this.#shard
    const files = await surveyFiles(store.path)
    const sources = await this.#sources()
    const endMs = clock.monotonic() + surveyMsMax
    let recordsLeft = this.#request.recordsMax
    // The smallest come first, and leave the rest of their share to the others.
    for (const [index, { source, count }] of sources.sort((a, b) => a.count - b.count).entries()) {
      const share = Math.max(pageRecords, Math.floor(recordsLeft / (sources.length - index)))
      const halfMs = (endMs - clock.monotonic()) / (sources.length - index) / 2
      const walked = await this.#walk(source, count > share, share, clock.monotonic() + halfMs)
      if (walked !== undefined) await this.#sample(source, walked, count, share, clock.monotonic() + halfMs)
      recordsLeft -= Math.min(count, share)
    }
    this.#subtractClaimedElements()
    const groups = [...this.#groups.values()]
    // The store's own figure leaves out some files, such as the reserve. A store in memory has no other.
    const diskBytes = files.length > 0 ? total(files, 'bytes') : store.stats().diskBytes
    return { groups, files, isEstimate: this.#isEstimate, diskBytes }
  }

  /** Leaves the elements of collections that were deleted, or that the survey did not meet. */
  #subtractClaimedElements(): void {
    const elements = this.#groups.get('elements ')
    if (elements === undefined) return
    const share = 1 - this.#claimedBytes / elements.bytes
    if (share < unclaimedShareMin) this.#groups.delete('elements ')
    elements.bytes *= share
    elements.records *= share
  }

  async #sources(): Promise<{ source: Source; count: number }[]> {
    const { owner } = this.#shard.store
    const named = await this.#step(() => describeNamedKeyspaces(owner))
    const found: { source: Source; count: number }[] = []
    for (const keyspace of new Set([...Array(namedKeyspaceMin).keys(), ...named.keys()])) {
      const count = await this.#step(() => owner.count(keyspace))
      if (count === 0) continue
      const description = named.get(keyspace) ?? (await this.#describe(keyspace))
      found.push({ source: { keyspace, kind: 'internal', ...description }, count })
    }
    const { prefix } = this.#request
    return found.filter(({ source: { root, nameOf } }) =>
      root === undefined ? nameOf !== undefined || prefix === '' : root.startsWith(prefix) || prefix.startsWith(root),
    )
  }

  async #describe(keyspace: number): Promise<KeyspaceDescription | undefined> {
    // Only Redis knows the collections among the raw keys, and which database those keys are after a SWAPDB.
    const name = keyspace === defaultKeyspace ? 'redis' : fixedKeyspaces.get(keyspace)?.owner
    const describer = name && (await owners[name]?.())
    return this.#step(() => describer?.describeKeyspace(keyspace, this.#shard.store.owner))
  }

  /** Returns the keys that it has read, or undefined if those were all. */
  async #walk(source: Source, maySkip: boolean, recordsMax: number, endMs: number): Promise<Set<string> | undefined> {
    const { clock, store } = this.#shard
    const { keyspace, root } = source
    const first = bytesOf(root === undefined ? '' : this.#request.prefix.slice(root.length))
    const end = prefixEnd(first)
    const walked = new Set<string>()
    let hasSkipped = false
    for (let from: Range = { gte: first }; ; ) {
      const range = { ...from, ...(end && { lt: end }), limit: pageRecords }
      const page = await this.#step(() =>
        Array.from(store.owner.range(keyspace, range), (one) => this.#read(source, one)),
      )
      for (const reading of page) {
        walked.add(reading.key)
        this.#add(source, reading, 1)
      }
      if (page.length < pageRecords) return hasSkipped ? walked : undefined
      if (walked.size >= recordsMax || clock.monotonic() >= endMs) return walked
      const { key, group } = page[pageRecords - 1]
      from = { gt: bytesOf(key) }
      if (!maySkip || root === undefined || group === undefined || group !== page[0].group) continue
      const next = prefixEnd(bytesOf(group.slice(root.length)))
      if (next === undefined) return walked
      from = { gte: next }
      hasSkipped = true
    }
  }

  async #sample(source: Source, walked: Set<string>, count: number, samplesMax: number, endMs: number): Promise<void> {
    const { clock, store } = this.#shard
    const samples: (Reading | undefined)[] = []
    this.#isEstimate = true
    do {
      // Evenly spaced by the golden ratio, and the same in each attempt, which then finds the record that it has loaded.
      const first = Math.imul(samples.length + 1, 0x9e3779b9) >>> 0
      const sample = await this.#step(() => {
        const [retries, starts] = [new Random(first), [first]]
        const record = store.owner.random(source.keyspace, { uint32: () => starts.pop() ?? retries.uint32() })
        return record && this.#read(source, record)
      })
      samples.push(sample)
    } while (samples.length < samplesMax && clock.monotonic() < endMs)
    for (const sample of samples)
      if (sample && !walked.has(sample.key)) this.#add(source, sample, count / samples.length)
  }

  #read({ root, nameOf, elementsOf }: Source, record: RecordView): Reading {
    const key = Buffer.from(copyKey(record))
    // The sizes come first, since `nameOf` may read another record into the same view.
    const elements = elementsOf?.(record)
    const reading = {
      key: textOf(key),
      bytes: recordOverheadBytes + record.keyBytes + record.valueBytes,
      elementBytes: elements === undefined ? 0 : recordOverheadBytes * elements.count + elements.bytes,
    }
    const [head, rest] = nameOf?.(key) ?? (root === undefined ? ['', ''] : [root, reading.key])
    return { ...reading, group: groupOf(head, rest, this.#request.prefix) }
  }

  #add({ kind }: Source, { group: name, bytes, elementBytes }: Reading, weight: number): void {
    if (name === undefined) return
    const id = `${kind} ${name}`
    const group = this.#groups.get(id) ?? { kind, name, bytes: 0, records: 0, reads: 0 }
    this.#groups.set(id, group)
    group.bytes += weight * (bytes + elementBytes)
    group.records += weight
    group.reads++
    this.#claimedBytes += weight * elementBytes
  }

  async #step<Result>(read: () => Result): Promise<Result> {
    const { clock, id } = this.#shard
    if (clock.monotonic() - this.#sliceStartedMs >= sliceMs) {
      await this.#upkeep.rest()
      this.#sliceStartedMs = clock.monotonic()
    }
    if (this.isCancelled) throw routingErrors.not_leader({ shard: id })
    return loadAndRun(this.#shard, read)
  }
}

function groupOf(root: string, rest: string, prefix: string): string | undefined {
  const name = root + rest
  if (!name.startsWith(prefix)) return undefined
  if (prefix.length < root.length) return root
  // A leading separator, as in etcd's /registry/, does not end a group.
  const [part] = /^[:/]*[^:/]*[:/]?/.exec(name.slice(prefix.length, prefix.length + groupCharsMax))!
  return prefix + part
}
