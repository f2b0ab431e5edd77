/** Settings of the actor runtime. Each applies to one shard. */

import { config, count, day, duration, minute, type Values } from '@orbitkv/base'

export const actorsConfig = config({
  activationsMax: count({
    default: 100_000,
    min: 1,
    max: 10_000_000,
    why: 'active actors per shard; beyond it the least recently used idle one is deactivated',
  }),
  idleTimeout: duration({ default: 5 * minute, min: 1, max: day, why: 'an actor unused for this long is deactivated' }),
  mailboxMax: count({ default: 1000, min: 1, max: 10_000, why: 'calls that may wait for one actor' }),
  runRetention: duration({
    default: day,
    min: 0,
    max: 30 * day,
    why: 'how long the result and steps of a finished run are kept; 0: not at all',
  }),
})

export type ActorsConfig = Values<typeof actorsConfig.settings>
