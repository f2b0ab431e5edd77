/** The shards of one worker, and the settings that apply to each of them. */

import type { Clock } from '@orbitkv/runtime'
import { CommandError } from '../protocol/command-error.ts'
import { RedisShard, type ShardEnvironment, type ShardSource } from './redis-shard.ts'

/** Validates a setting for one shard. Returns a function that applies it, or an error message. */
type ShardSetting = (shard: RedisShard) => (() => void) | string

export class Shards {
  /** This worker's shards, in ascending order of ID. */
  all: readonly RedisShard[] = []
  /** The shard on which keyless commands run: the first leader, or else the first follower, or else an empty placeholder. */
  home: RedisShard
  readonly #empty: RedisShard
  readonly #byId: (RedisShard | undefined)[] = []
  readonly #environment: ShardEnvironment
  readonly #settings = new Map<string, ShardSetting>()

  constructor(environment: ShardEnvironment) {
    this.#environment = environment
    this.#empty = new RedisShard(emptySource(environment.server.clock), environment)
    this.home = this.#empty
  }

  get(id: number): RedisShard | undefined {
    return this.#byId[id]
  }

  /**
   * Every shard that may hold per-connection state: `all`, plus the empty placeholder that is used when there is none.
   */
  get withPlaceholder(): RedisShard[] {
    return [...this.all, this.#empty]
  }

  add(source: ShardSource): RedisShard {
    const shard = new RedisShard(source, this.#environment)
    for (const setting of this.#settings.values()) {
      const apply = setting(shard)
      if (typeof apply !== 'string') apply()
    }
    this.#set(shard.id, shard)
    return shard
  }

  remove(shard: RedisShard): void {
    shard.isStopped = true
    shard.stopBackgroundWork()
    this.#set(shard.id, undefined)
  }

  /**
   * Validates a setting for every shard. Returns an error message, or a function that applies the setting to the
   * current shards and to those added later.
   */
  configure(name: string, setting: ShardSetting): (() => void) | string {
    const changes: (() => void)[] = []
    for (const shard of this.withPlaceholder) {
      const change = setting(shard)
      if (typeof change === 'string') return change
      changes.push(change)
    }
    return () => {
      this.#settings.set(name, setting)
      for (const change of changes) change()
    }
  }

  #set(id: number, shard: RedisShard | undefined): void {
    this.#byId[id] = shard
    this.all = this.#byId.filter((found) => found !== undefined)
    this.home = this.all.find(({ isLeader }) => isLeader) ?? this.all[0] ?? this.#empty
  }
}

/** Builds an empty placeholder shard, because a cluster node that holds no replica must still serve connections. */
function emptySource(clock: Clock): ShardSource {
  const nothing = (): undefined => undefined
  return {
    id: -1,
    epoch: 0,
    isLeader: false,
    stats: nothing,
    publishedRevision: () => 0,
    cache: { changeCache: nothing, isCacheFull: false },
    owner: {
      beginTurn: nothing,
      now: () => clock.now(),
      get: nothing,
      prefetch: nothing,
      range: () => [],
      count: () => 0,
      random: nothing,
      write: () => {
        throw new CommandError('ERR this node holds no shard')
      },
      revision: 0,
      endBatch: nothing,
      settled: true,
      settle: (done) => done(),
    },
  }
}
