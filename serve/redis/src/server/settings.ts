/**
 * The settings of CONFIG GET and CONFIG SET, under their Redis names.
 *
 * There are three kinds: settings that can be changed at run time, settings fixed at startup, and settings that tools
 * commonly set but that have no effect here, which are only stored and reported back.
 *
 * Invariant: a CONFIG SET of several settings changes all of them or none.
 */

import type { Durability } from '@orbitkv/store'
import { compactSettings } from '../collections/compact-limits.ts'
import { databaseCount } from '../collections/keyspaces.ts'
import { sparseBytesMax } from '../commands/types/hyperloglogs.ts'
import type { RedisLimits } from '../config.ts'
import { fixed, integer, type Setting, type Settings } from '../core/setting.ts'
import type { ServerView } from '../core/view.ts'
import { limitSettings } from './limit-settings.ts'
import type { Shards } from './shards.ts'

/** Builds a server's table of settings. */
export function settingsOf(server: ServerView, limits: RedisLimits, shards: Shards): Settings {
  const { timings } = server
  const { monitor, slowLog } = timings
  const settings = new Map<string, Setting>(Object.entries(inertSettings()))
  settings.set('appendfsync', syncSetting(server, shards))
  for (const [name, limit] of compactSettings) {
    settings.set(name, {
      get: () => server.compactLimits[limit],
      change: integer(0, Number.MAX_SAFE_INTEGER, (value) => {
        server.compactLimits[limit] = value
      }),
    })
  }
  for (const [name, get] of Object.entries(fixedSettings(server))) settings.set(name, fixed(get))
  for (const [name, setting] of Object.entries(limitSettings(server, limits))) settings.set(name, setting)
  // `lua-time-limit` is an alias of `busy-reply-threshold`. Neither stops a script, here or in Redis; `script-ms` does.
  settings.set('lua-time-limit', settings.get('busy-reply-threshold') as Setting)
  settings.set('slowlog-log-slower-than', {
    get: () => slowLog.slowerThanMicroseconds,
    change: integer(-1, Number.MAX_SAFE_INTEGER, (microseconds) => {
      slowLog.slowerThanMicroseconds = microseconds
    }),
  })
  settings.set('slowlog-max-len', {
    get: () => slowLog.commandsMax,
    change: integer(0, slowLogEntriesMax, (entries) => {
      slowLog.commandsMax = entries
      slowLog.commands.splice(entries)
    }),
  })
  const changeEvents = (classes: string) => shards.configure('events', (shard) => shard.notifications.change(classes))
  settings.set('notify-keyspace-events', { get: () => server.notifications.classes, change: changeEvents })
  const applyEvents = changeEvents(limits.notifyKeyspaceEvents)
  if (typeof applyEvents !== 'string') applyEvents()
  settings.set('stream-node-max-entries', {
    get: () => server.streamNodeEntries,
    change: integer(0, Number.MAX_SAFE_INTEGER, (entries) => {
      server.streamNodeEntries = entries
    }),
  })
  settings.set('maxmemory', {
    get: () => server.memoryLimit.bytesMax,
    change: (text) => shards.configure('bytes', (shard) => shard.memoryLimit.changeBytes(text)),
  })
  settings.set('maxmemory-policy', {
    get: () => server.memoryLimit.policy,
    change: (text) => shards.configure('policy', (shard) => shard.memoryLimit.changePolicy(text)),
  })
  settings.set('min-replicas-to-write', {
    get: () => server.conditions.replicasMin,
    change: integer(0, server.isCluster ? 0 : replicasMax, (replicas) => {
      for (const { conditions } of shards.all) conditions.replicasMin = replicas
    }),
  })
  settings.set('latency-monitor-threshold', {
    get: () => monitor.thresholdMs,
    change: integer(0, Number.MAX_SAFE_INTEGER, (ms) => {
      monitor.thresholdMs = ms
    }),
  })
  return settings
}

/** The largest `min-replicas-to-write` that Redis accepts. */
const replicasMax = 2 ** 31 - 1

/** Bounds the memory of the slow log, whose entries take at most a few KiB each. */
const slowLogEntriesMax = 100_000

/** Maps `appendfsync` values to durability levels. */
const syncs: ReadonlyMap<string, Durability> = new Map([
  ['always', 'always'],
  ['everysec', 'interval'],
  ['no', 'none'],
])

/** `always` also applies to the shards' other protocols. A weaker value leaves those at the store's own level. */
function syncSetting(server: ServerView, shards: Shards): Setting {
  return {
    get: () => {
      const durability = server.gate.durability ?? server.info().store.durability
      return [...syncs].find(([, its]) => its === durability)?.[0] ?? ''
    },
    change: (text) => {
      const durability = syncs.get(text.toLowerCase())
      if (durability === undefined) return `argument(s) must be one of the following: ${[...syncs.keys()].join(', ')}`
      return shards.configure('durability', ({ hosted }) => () => {
        server.gate.durability = durability
        if (hosted !== undefined) hosted.durability = durability === 'always' ? durability : undefined
      })
    },
  }
}

/** Read-only Redis settings that tools query. */
function fixedSettings(server: ServerView): Record<string, () => string | number> {
  return {
    appendonly: () => ((server.gate.durability ?? server.info().store.durability) === 'none' ? 'no' : 'yes'),
    bind: () => server.address.host,
    'cluster-enabled': () => (server.isCluster ? 'yes' : 'no'),
    daemonize: () => 'no',
    databases: () => databaseCount,
    'hll-sparse-max-bytes': () => sparseBytesMax,
    dir: () => server.info().store.path,
    port: () => server.address.port,
    replicaof: () => '',
    slaveof: () => '',
  }
}

/** Settings without effect that tools and tests commonly set, with Redis's defaults. */
const inertDefaults: Readonly<Record<string, string | number>> = {
  activedefrag: 'no',
  'active-expire-effort': 1,
  'aof-use-rdb-preamble': 'yes',
  'auto-aof-rewrite-percentage': 100,
  'busy-reply-threshold': 5000,
  'close-on-oom': 'yes',
  hz: 10,
  'key-load-delay': 0,
  'lazyfree-lazy-eviction': 'no',
  'lazyfree-lazy-expire': 'no',
  'lazyfree-lazy-server-del': 'no',
  'lazyfree-lazy-user-del': 'no',
  'lazyfree-lazy-user-flush': 'no',
  'lfu-decay-time': 1,
  'lfu-log-factor': 10,
  'list-compress-depth': 0,
  'list-max-listpack-size': -2,
  'list-max-ziplist-size': -2,
  loglevel: 'notice',
  'maxmemory-samples': 5,
  'rdb-key-save-delay': 0,
  'repl-backlog-size': 1_048_576,
  'repl-ping-replica-period': 10,
  'replica-serve-stale-data': 'yes',
  save: '',
  'stop-writes-on-bgsave-error': 'yes',
  'stream-node-max-bytes': 4096,
  'tcp-keepalive': 300,
}

/** Settings that CONFIG GET returns only for their exact name. The Redis test suite uses them. */
const hidden = new Set(['key-load-delay', 'rdb-key-save-delay'])

/** The maximum length of a value stored for one of the settings that have no effect. */
const inertCharsMax = 4096

function inertSettings(): Record<string, Setting> {
  const values = new Map(Object.entries(inertDefaults))
  const settingOf = (name: string): Setting => ({
    get: () => values.get(name) as string | number,
    isHidden: hidden.has(name),
    change: (value) => (value.length > inertCharsMax ? 'argument is too long' : () => void values.set(name, value)),
  })
  return Object.fromEntries(Object.keys(inertDefaults).map((name) => [name, settingOf(name)]))
}
