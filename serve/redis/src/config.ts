/** The Redis server's limits on the resources that clients may use. */

import {
  bytes,
  config,
  count,
  duration,
  fixedFlag,
  flag,
  GiB,
  KiB,
  MiB,
  minute,
  second,
  text,
  type Values,
} from '@orbitkv/base'
import { readClasses } from './protocol/event-classes.ts'
import type { ParserLimits } from './protocol/parser.ts'

export const scriptMsDefault: number = 5 * second

export const redisConfig = config(
  {
    clientsMax: count({
      default: 10_000,
      min: 1,
      max: 1_000_000,
      why: 'connections over all workers; further ones are refused. Each needs an open file (ulimit -n)',
    }),
    commandsPerTurnMax: count({
      default: 2000,
      min: 1,
      max: 1_000_000,
      why: 'commands that one connection runs before yielding to others',
    }),
    bulkBytesMax: bytes({
      default: 64 * MiB,
      min: 1 * KiB,
      max: 512 * MiB,
      why: 'size of one argument; a larger one closes the connection. The store limits values separately',
    }),
    frameBytesMax: bytes({
      default: 64 * MiB + 64 * KiB,
      min: 1 * KiB,
      max: 1 * GiB,
      why: 'size of one command or queued transaction; a larger command closes the connection',
    }),
    argumentsMax: count({
      default: 1024 * 1024,
      min: 16,
      max: 1024 * 1024,
      why: 'arguments of one command',
    }),
    lineBytesMax: bytes({
      default: 64 * KiB,
      min: 64,
      max: 1 * MiB,
      why: 'size of an inline command or length header',
    }),
    outputPauseBytes: bytes({
      default: 1 * MiB,
      min: 1,
      max: 1 * GiB,
      why: 'pending replies at which a connection stops running commands',
    }),
    outputBytesMax: bytes({
      default: 256 * MiB,
      min: 1 * KiB,
      max: 1 * GiB,
      why: 'pending replies at which a connection is closed; also the most input buffered while it reads no replies',
    }),
    messageBytesMax: bytes({
      default: 32 * MiB,
      min: 1 * KiB,
      max: 1 * GiB,
      why: 'pending messages at which a subscriber is closed',
    }),
    messageSoftBytes: bytes({
      default: 8 * MiB,
      min: 0,
      max: 1 * GiB,
      why: 'pending messages that a subscriber may exceed for messageSoftMs; 0: off',
    }),
    messageSoftMs: duration({
      default: minute,
      min: 0,
      max: 24 * 60 * minute,
      why: 'time over the soft limit before a subscriber is closed',
    }),
    outputSoftBytes: bytes({
      default: 0,
      min: 0,
      max: 1 * GiB,
      why: 'pending replies that a connection may exceed for outputSoftMs; 0: off',
    }),
    outputSoftMs: duration({
      default: minute,
      min: 0,
      max: 24 * 60 * minute,
      why: 'time over the soft limit before a connection is closed',
    }),
    blockedClientsMax: count({
      default: 100_000,
      min: 0,
      max: 1_000_000,
      why: 'blocked clients per shard; further ones get an error',
    }),
    buffersBytesMax: bytes({
      default: 1 * GiB,
      min: 1 * MiB,
      max: 1024 * GiB,
      why: 'request and reply buffers per worker; a connection that needs more is closed',
    }),
    debugCommand: flag({
      default: false,
      why: 'allow DEBUG, for tests only; fixed at startup',
    }),
    idleTimeoutMs: duration({
      default: 0,
      min: 0,
      max: 366 * 24 * 3600 * 1000,
      why: 'idle time before a connection is closed; 0: never',
    }),
    loginTimeoutMs: duration({
      default: minute,
      min: 0,
      max: 24 * 60 * minute,
      why: 'time to authenticate before a connection is closed; 0: no limit',
    }),
    scriptMs: duration({
      default: scriptMsDefault,
      min: 1,
      max: 60 * minute,
      why: 'run time before a script is stopped and rolled back; a script blocks its worker',
    }),
    scriptInstructionsMax: count({
      default: 2_000_000_000,
      min: 1000,
      max: 1_000_000_000_000,
      why: 'Lua instructions per script',
    }),
    scriptsBytesMax: bytes({
      default: 64 * MiB,
      min: 1 * KiB,
      max: 1 * GiB,
      why: 'script cache size; EVAL scripts are evicted by LRU, then SCRIPT LOAD is refused',
    }),
    trackingBytesMax: bytes({
      default: 128 * MiB,
      min: 1 * KiB,
      max: 1024 * GiB,
      why: 'size of the CLIENT TRACKING table; beyond it the oldest keys are invalidated',
    }),
    clusterRedirects: flag({
      default: false,
      why: 'reply MOVED for keys that another node or worker leads, instead of forwarding the command',
    }),
    clusterTimeoutMs: duration({
      default: 10 * second,
      min: second,
      max: 60 * minute,
      why: "how long a forwarded command waits for its shard's leader",
    }),
    compatible: flag({
      default: false,
      why: 'turn on both of the next two settings',
    }),
    orderedEffects: flag({
      default: false,
      why: "keep a pipeline's commands and notifications in order across shards, at a commit for each change of shard",
    }),
    closeOnUncertain: flag({
      default: false,
      why: 'close the connection instead of replying UNCERTAIN; a client that then resends may repeat a write',
    }),
    crossSlot: fixedFlag(true, 'commands and scripts take keys of any slots'),
    scopeByPort: fixedFlag(true, "the Redis port covers every shard, and a worker's port only that worker"),
    keepBlocked: fixedFlag(true, 'blocked clients go on waiting through a handover, move or split'),
    notifyKeyspaceEvents: text({
      default: '',
      why: 'the keyspace notifications to send from startup, in the letters of notify-keyspace-events',
    }),
    protectedMode: flag({
      default: true,
      why: 'accept only loopback clients while the default user has no password',
    }),
  },
  (limits) => {
    const faults: string[] = []
    if (limits.bulkBytesMax > limits.frameBytesMax) faults.push('bulkBytesMax must be at most frameBytesMax')
    if (limits.outputPauseBytes > limits.outputBytesMax) faults.push('outputPauseBytes must be at most outputBytesMax')
    if (limits.frameBytesMax > limits.buffersBytesMax) faults.push('frameBytesMax must be at most buffersBytesMax')
    if (limits.outputBytesMax > limits.buffersBytesMax) faults.push('outputBytesMax must be at most buffersBytesMax')
    if (readClasses(limits.notifyKeyspaceEvents) === undefined)
      faults.push('notifyKeyspaceEvents must consist of the letters Ag$lshzxeKEtmdn')
    return faults
  },
)

export type RedisLimits = Values<typeof redisConfig.settings>

export function isOn(limits: RedisLimits, setting: 'orderedEffects' | 'closeOnUncertain'): boolean {
  return limits.compatible || limits[setting]
}

/** How long all the rounds of a transaction across shards may hold its locks. */
export function rehearsalMsMax({ scriptMs }: Pick<RedisLimits, 'scriptMs'>): number {
  return 12 * Math.max(scriptMs, scriptMsDefault)
}

/** The request limits before authentication. As in Redis, they are just large enough to authenticate. */
export function unauthenticatedLimitsOf({ lineBytesMax }: RedisLimits): ParserLimits {
  return { bulkBytesMax: 16 * KiB, argumentsMax: 10, lineBytesMax, frameBytesMax: 64 * KiB, isForStrangers: true }
}

/** A host name could resolve to any address, so the only name accepted is `localhost`. */
export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^(::ffff:)?127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(host)
}
