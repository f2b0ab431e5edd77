/**
 * Tracks the cluster's nodes and chooses one for each request. Any node can serve any key, so a stale choice costs only
 * an extra hop.
 *
 * Invariant: requests go directly to a shard's leader only after its address has answered with the expected node id,
 * because an advertised address may be unreachable from here or belong to another server. Until then, requests go to
 * the home node: the default node, which the client keeps using until it fails.
 */

import { encodeTextInto, utf8BytesPerCharMax } from '@orbitkv/bytes/portable'
import { slotOf } from '@orbitkv/routing/slots'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { toBytes } from './encoding.ts'
import { clientErrors } from './errors.ts'
import { Link, type LinkOptions } from './link.ts'
import type { Bytes } from './types.ts'

/** The reply of `/v1/cluster`. */
export interface ClusterReply {
  readonly nodes: readonly { readonly id: string; readonly url: string }[]
  readonly slots?: readonly { readonly last: number; readonly leader?: string }[]
  readonly clusterVersion?: number
  /** The node's clock, in Unix milliseconds. A mounted handler omits it. */
  readonly time?: number | undefined
  readonly id?: string
  readonly self?: string
}

/** Until the first reply of `/v1/cluster`, each slot may be on a shard of its own. */
const undiscovered: ClusterReply = { nodes: [] }
const scratch = new Uint8Array(1024)

export function slotOfKey(key: Bytes): number {
  if (typeof key === 'string' && key.length * utf8BytesPerCharMax <= scratch.length) {
    return slotOf(scratch, 0, encodeTextInto(key, scratch))
  }
  const bytes = toBytes(key, 'key')
  return slotOf(bytes, 0, bytes.length)
}

export class Nodes {
  declare home: Link
  /** Undefined until the first reply of `/v1/cluster`. */
  declare isStandalone: boolean | undefined
  readonly #seeds: readonly string[]
  readonly #options: LinkOptions
  readonly #probe: (link: Link) => Promise<ClusterReply>
  readonly #links = new Map<string, Link>()
  /** The links whose address has answered with the expected node id, keyed by that id. */
  readonly #verified = new Map<string, Link>()
  /** The nodes that were probed since the last reply of `/v1/cluster`. */
  readonly #probed = new Set<string>()
  #origins: readonly string[]
  #cluster = undiscovered
  /** How far the nodes' clocks are ahead of this one, and how far the time of a slot range is if a shard has said so. */
  #aheadMs = 0
  readonly #aheadMsByRange = new Map<number, number>()

  constructor(seeds: readonly URL[], options: LinkOptions, probe: (link: Link) => Promise<ClusterReply>) {
    this.#origins = this.#seeds = [...new Set(seeds.map((url) => url.origin + url.pathname.replace(/\/$/, '')))]
    this.#options = options
    this.#probe = probe
    this.home = this.#linkTo(this.#seeds[0]!)
  }

  get isDiscovered(): boolean {
    return this.#cluster !== undiscovered
  }

  get hasShards(): boolean {
    return this.#cluster.slots?.length !== 1
  }

  /** The index of the slot range that contains a slot. All keys of a range are on one shard. */
  rangeOf(slot: number): number {
    if (this.#cluster === undiscovered) return slot
    const { slots = [] } = this.#cluster
    let low = 0
    for (let high = slots.length - 1; low < high; ) {
      const middle = (low + high) >> 1
      if (slots[middle]!.last < slot) low = middle + 1
      else high = middle
    }
    return low
  }

  /** Estimates the time of a slot's shard. */
  timeOf(slot = 0): number {
    return Math.max(0, Math.floor(clock.now() + (this.#aheadMsByRange.get(this.rangeOf(slot)) ?? this.#aheadMs)))
  }

  noteTime(time: number, slot = 0): void {
    this.#aheadMsByRange.set(this.rangeOf(slot), time - clock.now())
  }

  linkFor(slot: number | undefined): Link {
    const leader = slot === undefined ? undefined : this.#cluster.slots?.[this.rangeOf(slot)]?.leader
    if (!leader) return this.home
    const link = this.#verified.get(leader)
    if (!link && !this.#probed.has(leader)) this.#verify(leader).catch(() => {})
    return link ?? this.home
  }

  /**
   * Applies a `/v1/cluster` reply received from `source`. Nodes with a different URL scheme are ignored, so that
   * credentials meant for TLS are never sent in plain text.
   */
  update(source: Link, cluster: ClusterReply): void {
    const scheme = source.origin.slice(0, source.origin.indexOf('/'))
    const nodes = cluster.nodes.filter(({ url }) => url.startsWith(scheme))
    if (cluster.slots?.length !== this.#cluster.slots?.length) this.#aheadMsByRange.clear()
    if (cluster.time) this.#aheadMs = cluster.time - clock.now()
    this.#cluster = { ...cluster, nodes }
    this.isStandalone = !cluster.self
    this.#origins = [...new Set([...this.#seeds, ...nodes.map(({ url }) => url)])]
    this.#probed.clear()
    if (cluster.self && !this.#verified.has(cluster.self)) this.#verified.set(cluster.self, source)
    for (const [origin, link] of this.#links) {
      if (this.#origins.includes(origin) || link === this.home) continue
      this.failOver(link)
      link.close()
      this.#links.delete(origin)
    }
  }

  /** Stops using a failed node. The home node changes only once, however many requests saw it fail. */
  failOver(failed: Link): void {
    for (const [id, link] of this.#verified) if (link === failed) this.#verified.delete(id)
    if (failed !== this.home) return
    this.home = this.#linkTo(this.#origins[(this.#origins.indexOf(failed.origin) + 1) % this.#origins.length]!)
  }

  close(): void {
    for (const link of this.#links.values()) link.close()
    this.#options.http.close()
  }

  async #verify(node: string): Promise<void> {
    this.#probed.add(node)
    const url = this.#cluster.nodes.find(({ id }) => id === node)?.url
    if (!url) return
    const link = this.#linkTo(url)
    const { id, self } = await this.#probe(link)
    if (id === this.#cluster.id && self === node && this.#links.get(url) === link) this.#verified.set(node, link)
  }

  #linkTo(origin: string): Link {
    const link = this.#links.get(origin) ?? new Link(origin, this.#options)
    this.#links.set(origin, link)
    return link
  }
}

/** Parses and validates server URLs. Error messages do not quote the URL, because it may contain a password. */
export function parseUrls(texts: readonly string[]): URL[] {
  const urls = texts.map((text) => {
    const url = URL.canParse(text) ? new URL(text) : undefined
    if (url && /^https?:$/.test(url.protocol) && !url.search) return url
    throw clientErrors.bad_argument({
      name: 'url',
      expected: 'like http://127.0.0.1:8080 or https://user:password@host',
    })
  })
  if (urls.length > 0 && urls.every(({ protocol }) => protocol === urls[0]!.protocol)) return urls
  throw clientErrors.bad_argument({ name: 'url', expected: 'one or more URLs of the same scheme' })
}
