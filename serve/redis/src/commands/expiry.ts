/** Commands that set and read the expiry of keys. */

import { type Call, type CommandSpec, lookUp } from '../core/command.ts'
import { clampTime, dateOf, deadlineOf, integerAt, invalidExpireTime, type TimeUnit } from '../core/read-arguments.ts'
import { deleteKey, rewriteWithExpiry } from '../core/writes.ts'
import { CommandError } from '../protocol/command-error.ts'

const conditions = '[NX | XX | GT | LT]'
const setter = {
  arity: -3,
  flags: ['write', 'fast'],
  group: 'generic',
  categories: ['keyspace'],
  keys: [{ first: 1, last: 1, step: 1, flags: ['RW', 'update'] }],
  complexity: 'O(N) for a value of N bytes',
  difference: 'Later times than the year 287,396 are capped.',
} as const
const getter = {
  arity: 2,
  flags: ['readonly', 'fast'],
  group: 'generic',
  categories: ['keyspace'],
  keys: [{ first: 1, last: 1, step: 1, flags: ['RO', 'access'] }],
  complexity: 'O(1)',
  syntax: 'key',
} as const

export const expiryCommands: readonly CommandSpec[] = [
  {
    ...setter,
    name: 'expire',
    since: '1.0.0',
    summary: "Sets a key's time to live in seconds.",
    syntax: `key seconds ${conditions}`,
    run: (call) => expire(call, 'seconds', true),
  },
  {
    ...setter,
    name: 'pexpire',
    since: '2.6.0',
    summary: "Sets a key's time to live in milliseconds.",
    syntax: `key milliseconds ${conditions}`,
    run: (call) => expire(call, 'milliseconds', true),
  },
  {
    ...setter,
    name: 'expireat',
    since: '1.2.0',
    summary: "Sets a key's expiry as a Unix time in seconds.",
    syntax: `key unix-time-seconds ${conditions}`,
    run: (call) => expire(call, 'seconds', false),
  },
  {
    ...setter,
    name: 'pexpireat',
    since: '2.6.0',
    summary: "Sets a key's expiry as a Unix time in milliseconds.",
    syntax: `key unix-time-milliseconds ${conditions}`,
    run: (call) => expire(call, 'milliseconds', false),
  },
  {
    ...getter,
    name: 'ttl',
    tips: ['nondeterministic_output'],
    since: '1.0.0',
    summary: "Returns a key's time to live in seconds: -1 if it has no expiry, -2 if it does not exist.",
    run: (call) => replyTime(call, 'seconds', true),
  },
  {
    ...getter,
    name: 'pttl',
    tips: ['nondeterministic_output'],
    since: '2.6.0',
    summary: 'Like TTL, in milliseconds.',
    run: (call) => replyTime(call, 'milliseconds', true),
  },
  {
    ...getter,
    name: 'expiretime',
    since: '7.0.0',
    summary: "Returns a key's expiry as a Unix time in seconds: -1 if it has none, -2 if the key does not exist.",
    run: (call) => replyTime(call, 'seconds', false),
  },
  {
    ...getter,
    name: 'pexpiretime',
    since: '7.0.0',
    summary: 'Like EXPIRETIME, in milliseconds.',
    run: (call) => replyTime(call, 'milliseconds', false),
  },
  {
    ...setter,
    name: 'persist',
    arity: 2,
    since: '2.2.0',
    summary: "Removes a key's expiry.",
    syntax: 'key',
    run: persist,
  },
]

const timeMsMax = 2n ** 63n - 1n
const timeMsMin = -(2n ** 63n)

interface Conditions {
  onlyIfNone: boolean
  onlyIfSome: boolean
  onlyIfLater: boolean
  onlyIfEarlier: boolean
}

function expire(call: Call, unit: TimeUnit, isRelative: boolean): void {
  const wanted = readConditions(call)
  const value = BigInt(integerAt(call, 2))
  const ms = unit === 'seconds' ? value * 1000n : value
  const at = deadlineOf(call, ms, isRelative)
  // As in Redis, reject times that overflow 64-bit milliseconds. A time in the past is valid and deletes the key.
  const isTooSmall = unit === 'seconds' && value < timeMsMin / 1000n
  if (ms > timeMsMax || isTooSmall || at > timeMsMax) throw invalidExpireTime(call)
  const record = lookUp(call, 1)
  if (record === undefined || !allows(wanted, record.expiresAt, at)) {
    call.reply.integer(0)
    return
  }
  if (at <= BigInt(call.owner.now())) deleteKey(call, 1)
  else rewriteWithExpiry(call, 1, record, clampTime(at))
  call.reply.integer(1)
}

function readConditions(call: Call): Conditions {
  const { arguments: args } = call
  const wanted: Conditions = { onlyIfNone: false, onlyIfSome: false, onlyIfLater: false, onlyIfEarlier: false }
  for (let index = 3; index < args.count; index++) {
    if (args.is(index, 'NX')) wanted.onlyIfNone = true
    else if (args.is(index, 'XX')) wanted.onlyIfSome = true
    else if (args.is(index, 'GT')) wanted.onlyIfLater = true
    else if (args.is(index, 'LT')) wanted.onlyIfEarlier = true
    else throw new CommandError(`ERR Unsupported option ${args.text(index)}`)
  }
  if (wanted.onlyIfNone && (wanted.onlyIfSome || wanted.onlyIfLater || wanted.onlyIfEarlier)) {
    throw new CommandError('ERR NX and XX, GT or LT options at the same time are not compatible')
  }
  if (wanted.onlyIfLater && wanted.onlyIfEarlier) {
    throw new CommandError('ERR GT and LT options at the same time are not compatible')
  }
  return wanted
}

/**
 * Whether the NX, XX, GT and LT options allow the new expiry time. A key without an expiry counts as expiring later
 * than any time.
 */
function allows(wanted: Conditions, expiresAt: number, at: bigint): boolean {
  const hasExpiry = expiresAt !== 0
  if (wanted.onlyIfNone && hasExpiry) return false
  if (wanted.onlyIfSome && !hasExpiry) return false
  if (wanted.onlyIfLater && (!hasExpiry || at <= BigInt(expiresAt))) return false
  return !(wanted.onlyIfEarlier && hasExpiry && at >= BigInt(expiresAt))
}

function replyTime(call: Call, unit: TimeUnit, isRelative: boolean): void {
  const record = lookUp(call, 1)
  if (record === undefined || record.expiresAt === 0) {
    call.reply.integer(record === undefined ? -2 : -1)
    return
  }
  const ms = isRelative ? Math.max(0, record.expiresAt - call.owner.now()) : dateOf(call, record.expiresAt)
  call.reply.integer(unit === 'milliseconds' ? ms : Math.floor((ms + 500) / 1000))
}

function persist(call: Call): void {
  const record = lookUp(call, 1)
  const hasExpiry = record !== undefined && record.expiresAt !== 0
  if (hasExpiry) rewriteWithExpiry(call, 1, record, 0)
  call.reply.integer(hasExpiry ? 1 : 0)
}
