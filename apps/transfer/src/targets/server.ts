/**
 * A running server, accessed over one Redis protocol connection.
 *
 * A batch is one MSET, and one SET for each entry with an expiry. A server in cluster mode rejects such an MSET, so there
 * each key is set separately. An import's progress record follows once this batch and all earlier ones have succeeded.
 *
 * Keys are read with SCAN. OrbitKV scans each shard in key order, so the shards are merged as a stream. For other
 * servers, and for reverse scans, the keys are first collected and sorted, up to `sortedKeysMax`.
 *
 * Invariant: a scan that ends without an error or a call of `onPartial` has read every shard. The shards are counted by
 * following SCAN's own cursors, because INFO counts only those that one node leads.
 */

import type { OrbitError } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import type { Clock } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'
import type { Entry } from '../formats/mapping.ts'
import { serverValueProblem } from '../limits.ts'
import { type Keyed, mergeOrdered } from './merge.ts'
import { type Credentials, infoField, type Reply } from './resp.ts'
import { type Found, rangeTest, ServerLink, scanKeys, valuesAtOnce } from './server-link.ts'
import { isOwnKey, pageEntriesMax, type ScanRange, type Target, type WriteReport } from './target.ts'

const sortedKeysMax = 1_000_000

interface ServerKind {
  /** True for OrbitKV, which scans each shard in key order and accepts absolute expiry times. */
  readonly isOrbit: boolean
  /** True on a port whose SCAN covers only the shards of one worker. */
  readonly isWorkerPort: boolean
  /** True if the server is in cluster mode, where one command cannot set keys in different slots. */
  readonly isCluster: boolean
}

export class ServerTarget implements Target {
  readonly label: string
  readonly valueBytesMax = undefined
  keysLeftOut = 0
  /** If set, a port that lists only a part of the keys is reported here and scanned, instead of being refused. */
  onPartial: ((message: string) => void) | undefined
  readonly #link: ServerLink
  readonly #clock: Clock
  #kind: Promise<ServerKind> | undefined
  #lastWrite: Promise<unknown> = Promise.resolve()

  private constructor(link: ServerLink, clock: Clock) {
    this.#link = link
    this.#clock = clock
    this.label = link.url
  }

  /** Connects and checks that the server answers. Throws the errors of `RespClient.connect`, or `cli.not_redis`. */
  static async connect(url: string, clock: Clock, credentials?: Credentials): Promise<ServerTarget> {
    const target = new ServerTarget(await ServerLink.connect(url, clock, credentials), clock)
    await target.#link.ping()
    return target
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return this.#link.bytesOrNone(await this.#link.call('GET', key))
  }

  async hasAny(keys: readonly Uint8Array[]): Promise<boolean> {
    const calls: Promise<Reply>[] = []
    for (let at = 0; at < keys.length; at += pageEntriesMax)
      calls.push(this.#link.call('EXISTS', ...keys.slice(at, at + pageEntriesMax)))
    return (await Promise.all(calls)).some((count) => count !== 0)
  }

  async put(key: Uint8Array, value: Uint8Array, ttlMs?: number): Promise<undefined> {
    await (ttlMs === undefined
      ? this.#link.call('SET', key, value)
      : this.#link.call('SET', key, value, 'PX', String(ttlMs)))
  }

  async delete(keys: readonly Uint8Array[]): Promise<boolean[]> {
    const replies = await Promise.all(keys.map((key) => this.#link.call('DEL', key)))
    return replies.map((reply) => reply === 1)
  }

  async *pages(range: ScanRange): AsyncGenerator<readonly Entry[]> {
    if (range.limit === 0) return
    for await (const page of await this.#found(range)) {
      const entries = page.filter((found): found is Entry => found.value !== undefined)
      this.keysLeftOut += page.length - entries.length
      if (entries.length > 0) yield entries
    }
  }

  async count(): Promise<number> {
    return this.#link.number(await this.#link.call('DBSIZE'))
  }

  write(entries: readonly Entry[]): Promise<WriteReport> {
    const stored = this.#store(entries.filter(({ key }) => !isOwnKey(key)))
    const written = Promise.all([stored, this.#lastWrite]).then(async ([report]) => {
      for (const { key, value } of entries) if (isOwnKey(key)) await this.put(key, value)
      return report
    })
    this.#lastWrite = written
    return written
  }

  writeIfFits(entry: Entry): Promise<WriteReport | { readonly problem: string }> {
    return this.#store([entry]).catch((error: OrbitError) => {
      const problem = serverValueProblem(String(error.details?.answer))
      if (problem === undefined) throw error
      return { problem }
    })
  }

  async #store(entries: readonly Entry[]): Promise<WriteReport> {
    const { isOrbit, isCluster } = await this.#kindOfServer()
    if (entries.length === 0) return { replaced: 0 }
    // The commands do not keep the order of the entries, so only the last entry of each key is sent.
    const last = [...new Map(entries.map((entry) => [Buffer.from(entry.key).toString('latin1'), entry])).values()]
    // The commands of one key run in order, so EXISTS sees the previous state.
    const calls = [this.#link.call('EXISTS', ...last.map(({ key }) => key))]
    const now = this.#clock.now()
    const persistent: Uint8Array[] = []
    for (const { key, value, expiresAt } of last) {
      if (expiresAt > 0) {
        const expiry = isOrbit ? ['PXAT', String(expiresAt)] : ['PX', String(Math.max(expiresAt - now, 1))]
        calls.push(this.#link.call('SET', key, value, ...expiry))
      } else if (isCluster) calls.push(this.#link.call('SET', key, value))
      else persistent.push(key, value)
    }
    if (persistent.length > 0) calls.push(this.#link.call('MSET', ...persistent))
    const [existing] = await Promise.all(calls)
    return { replaced: entries.length - last.length + this.#link.number(existing) }
  }

  async stats(): Promise<Readonly<Record<string, unknown>>> {
    const text = this.#link.text(await this.#link.call('INFO'))
    const sections: Record<string, Record<string, string>> = {}
    let section: Record<string, string> = {}
    for (const line of text.split(/\r?\n/)) {
      const colon = line.indexOf(':')
      if (line.startsWith('# ')) {
        section = {}
        sections[line.slice(2).toLowerCase()] = section
      } else if (colon > 0) {
        section[line.slice(0, colon)] = line.slice(colon + 1)
      }
    }
    return sections
  }

  async close(): Promise<void> {
    await this.#link.close()
  }

  /**
   * Detects the kind of server with INFO, and caches the result. If the user may not run INFO, it is treated as a
   * generic Redis server.
   */
  #kindOfServer(): Promise<ServerKind> {
    this.#kind ??= this.#link.ask('INFO', 'default').then((reply) => {
      const info = reply === undefined ? '' : this.#link.text(reply)
      const [led, all] = ['shards', 'shards_total'].map((name) => infoField(info, `orbitkv_${name}`))
      return {
        isOrbit: led !== undefined,
        isWorkerPort: infoField(info, 'orbitkv_scope') === 'worker' && led !== all,
        isCluster: /^(redis_mode:cluster|cluster_enabled:1)/m.test(info),
      }
    })
    return this.#kind
  }

  async #found(range: ScanRange): Promise<AsyncIterable<readonly Found[]>> {
    const { isOrbit, isWorkerPort, isCluster } = await this.#kindOfServer()
    let partial = isWorkerPort ? this.#workerPortError() : undefined
    if (!isOrbit && isCluster) partial = await this.#clusterNodeError()
    if (partial !== undefined) {
      if (this.onPartial === undefined) throw partial
      this.onPartial(partial.message)
    }
    const isSorted = range.reverse === true || !isOrbit || partial !== undefined
    return this.#link.found(isSorted ? this.#sortedKeys(range) : this.#mergedKeys(range), range)
  }

  /** Counts the shards that SCAN visits on an OrbitKV server. */
  async #shardCount(prefix: Uint8Array | undefined): Promise<number> {
    for (let count = 1; ; count++) {
      const next = await this.#link.shardAfter(count - 1, prefix)
      if (next === 0) return count
      if (next !== count) throw this.#workerPortError()
    }
  }

  async *#mergedKeys(range: ScanRange): AsyncGenerator<readonly Keyed[]> {
    const shardCount = await this.#shardCount(range.prefix)
    // A split moves keys to a new last shard, which the merge does not read.
    const refuseSplit = async (): Promise<void> => {
      if ((await this.#link.shardAfter(shardCount - 1, range.prefix)) !== 0)
        throw cliErrors.shards_changed({ url: this.label })
    }
    // Divide one page of keys among the shards, since the merge holds a page from each.
    const count = Math.max(Math.ceil(scanKeys / shardCount), valuesAtOnce)
    const keys = Array.from({ length: shardCount }, (_, shard) =>
      this.#link.orderedKeys(range, { shard, shardCount, count }),
    )
    for await (const page of mergeOrdered(keys)) {
      await refuseSplit()
      yield page
    }
    await refuseSplit()
  }

  #workerPortError(): Error {
    const advice = "put the server's redis.port into --url"
    return cliErrors.server_partial({ url: this.label, what: 'the port of one worker', advice })
  }

  async #clusterNodeError(): Promise<Error | undefined> {
    const info: Reply = (await this.#link.ask('CLUSTER', 'INFO')) ?? ''
    if (Number(infoField(this.#link.text(info), 'cluster_size') ?? 1) <= 1) return undefined
    const advice = 'use a server that has all of them'
    return cliErrors.server_partial({ url: this.label, what: 'one node of a Redis Cluster', advice })
  }

  async *#sortedKeys(range: ScanRange): AsyncGenerator<readonly Keyed[]> {
    const inRange = rangeTest(range)
    const all: Keyed[] = []
    for await (const keys of this.#link.scan(range.prefix, { shard: 0, shardCount: 1, count: scanKeys })) {
      for (const key of keys) if (inRange(key) === 0) all.push({ key })
      if (all.length > sortedKeysMax) {
        throw cliErrors.server_error({
          url: this.label,
          answer: `more than ${sortedKeysMax} keys, too many to sort here; narrow the range, or stop the server and use --data`,
        })
      }
    }
    all.sort((a, b) => compareKeys(a.key, b.key))
    // SCAN may return a key twice.
    const keys = all.filter(({ key }, index) => index === 0 || compareKeys(key, all[index - 1].key) !== 0)
    yield range.reverse === true ? keys.reverse() : keys
  }
}
