/**
 * A running server, accessed over one Redis protocol connection.
 *
 * A batch is one atomic MSET, preceded by one SET for each entry with an expiry. A server in cluster mode rejects such
 * an MSET, so there each key is set separately.
 *
 * Keys are read with SCAN. OrbitKV scans each shard in key order, so the shards are merged as a stream. For other
 * servers, and for reverse scans, the keys are first collected and sorted, up to `sortedKeysMax`.
 */

import { compareKeys } from '@orbitkv/bytes'
import type { Clock } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'
import type { Entry } from '../formats/mapping.ts'
import { type Keyed, mergeOrdered } from './merge.ts'
import type { Argument, Credentials } from './resp.ts'
import { type Found, rangeTest, ServerLink, scanKeys, valuesAtOnce } from './server-link.ts'
import { isOwnKey, type ScanRange, type Target, type WriteReport } from './target.ts'

const sortedKeysMax = 1_000_000

interface ServerKind {
  /** The shard count of an OrbitKV server, which scans each shard in key order; 0 if the scan order is unknown. */
  readonly shardCount: number
  /** True if the server is in cluster mode, where one command cannot set keys in different slots. */
  readonly isCluster: boolean
}

export class ServerTarget implements Target {
  readonly label: string
  readonly valueBytesMax = undefined
  keysLeftOut = 0
  readonly #link: ServerLink
  readonly #clock: Clock
  #kind: Promise<ServerKind> | undefined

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

  async write(entries: readonly Entry[]): Promise<WriteReport> {
    const { isCluster } = await this.#kindOfServer()
    const now = this.#clock.now()
    const names = new Set<string>()
    const asked: Argument[] = ['EXISTS']
    const commands: Argument[][] = []
    const persistent: Entry[] = []
    let replaced = 0
    for (const entry of entries) {
      const { key, value, expiresAt } = entry
      if (!isOwnKey(key)) {
        const name = Buffer.from(key).toString('latin1')
        if (names.has(name)) replaced++
        else asked.push(key)
        names.add(name)
      }
      if (expiresAt > 0) commands.push(['SET', key, value, 'PX', String(Math.max(expiresAt - now, 1))])
      else persistent.push(entry)
    }
    // The commands run in order on one connection. EXISTS sees the previous state, and MSET, which may carry the
    // import's progress record, is applied after the entries with an expiry.
    if (asked.length > 1) commands.unshift(asked)
    const before = Promise.all(commands.map((command) => this.#link.call(...command)))
    const [replies] = await Promise.all([before, this.#setAll(persistent, before, isCluster)])
    if (asked.length > 1) replaced += this.#link.number(replies[0])
    return { replaced }
  }

  async #setAll(entries: readonly Entry[], before: Promise<unknown>, isCluster: boolean): Promise<void> {
    if (!isCluster) {
      if (entries.length > 0) await this.#link.call('MSET', ...entries.flatMap(({ key, value }) => [key, value]))
      return
    }
    // There is no ordering across shards, so the import's progress record is written after all other keys.
    const set = ({ key, value }: Entry) => this.#link.call('SET', key, value)
    await Promise.all([before, ...entries.filter(({ key }) => !isOwnKey(key)).map(set)])
    await Promise.all(entries.filter(({ key }) => isOwnKey(key)).map(set))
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
      return {
        shardCount: Number(/^orbitkv_shards:(\d+)/m.exec(info)?.[1] ?? 0),
        isCluster: /^(redis_mode:cluster|cluster_enabled:1)/m.test(info),
      }
    })
    return this.#kind
  }

  async #found(range: ScanRange): Promise<AsyncIterable<readonly Found[]>> {
    const { shardCount } = await this.#kindOfServer()
    if (range.reverse === true || shardCount === 0) return this.#link.found(this.#sortedKeys(range), range)
    // Divide one page of keys among the shards, since the merge holds a page from each.
    const count = Math.max(Math.ceil(scanKeys / shardCount), valuesAtOnce)
    const keys = Array.from({ length: shardCount }, (_, shard) =>
      this.#link.orderedKeys(range, { shard, shardCount, count }),
    )
    return this.#link.found(mergeOrdered(keys), range)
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
