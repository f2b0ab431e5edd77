/** CLIENT TRACKING and related subcommands, for client-side caching (notifications/tracking.ts). */

import type { Call, CommandSpec } from '../core/command.ts'
import { eitherAt, integerAt } from '../core/read-arguments.ts'
import type { TrackingMode, TrackingState } from '../core/session.ts'
import { CommandError, syntaxError } from '../protocol/command-error.ts'

const ours = {
  group: 'connection',
  categories: ['connection'],
  flags: ['noscript', 'loading', 'stale'],
  complexity: 'O(1)',
} as const

export const trackingSubcommands: readonly CommandSpec[] = [
  {
    ...ours,
    name: 'caching',
    arity: 3,
    since: '6.0.0',
    summary: 'Turns tracking on or off for the next command or transaction.',
    syntax: 'YES | NO',
    run: chooseNext,
  },
  {
    ...ours,
    name: 'getredir',
    arity: 2,
    since: '6.0.0',
    summary: 'Returns the client that receives invalidations: 0 for none, -1 if tracking is off.',
    syntax: '',
    run: ({ session, reply }) => reply.integer(session.tracking?.redirect ?? -1),
  },
  {
    ...ours,
    name: 'tracking',
    arity: -3,
    since: '6.0.0',
    summary: 'Turns invalidation messages on or off.',
    syntax: 'ON | OFF [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]',
    difference:
      "Refused with several shards. Invalidations of other clients' writes follow the commit, and may follow the reply to a later PING. BCAST needs read access to all keys. SWAPDB counts as FLUSHALL. `redis.tracking_bytes_max` replaces `tracking-table-max-keys`.",
    run: track,
  },
  {
    ...ours,
    name: 'trackinginfo',
    arity: 2,
    since: '6.2.0',
    summary: "Returns the connection's tracking state.",
    syntax: '',
    run: ({ session, reply }) => {
      const { tracking } = session
      const flags = flagsOf(tracking)
      const prefixes = [...(tracking?.prefixes ?? [])].sort()
      reply.map(3)
      reply.bulkText('flags')
      reply.set(flags.length)
      for (const flag of flags) reply.bulkText(flag)
      reply.bulkText('redirect')
      reply.integer(tracking?.redirect ?? -1)
      reply.bulkText('prefixes')
      reply.array(prefixes.length)
      for (const prefix of prefixes) reply.bulk(Buffer.from(prefix, 'latin1'), 0, prefix.length)
    },
  },
]

function flagsOf(tracking: TrackingState | undefined): string[] {
  if (tracking === undefined) return ['off']
  const { isBroadcast, isCachingGiven, isNoLoop, isRedirectBroken, reads } = tracking
  const flags: readonly [name: string, isSet: boolean][] = [
    ['on', true],
    ['bcast', isBroadcast],
    ['optin', reads === 'chosen'],
    ['caching-yes', reads === 'chosen' && isCachingGiven],
    ['optout', reads === 'not_excluded'],
    ['caching-no', reads === 'not_excluded' && isCachingGiven],
    ['noloop', isNoLoop],
    ['broken_redirect', isRedirectBroken],
  ]
  return flags.filter(([, isSet]) => isSet).map(([name]) => name)
}

function chooseNext(call: Call): void {
  const { tracking } = call.session
  if (tracking === undefined) {
    throw new CommandError(
      'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled',
    )
  }
  const isYes = eitherAt(call, 2, 'YES', 'NO')
  if (isYes && tracking.reads !== 'chosen') {
    throw new CommandError('ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.')
  }
  if (!isYes && tracking.reads !== 'not_excluded') {
    throw new CommandError('ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.')
  }
  tracking.isCachingGiven = true
  call.reply.ok()
}

function track(call: Call): void {
  const { reply, server, session } = call
  const options = readOptions(call)
  if (eitherAt(call, 2, 'ON', 'OFF')) {
    const mode = modeOf(options, session.tracking)
    if (mode.isBroadcast && !server.access.allowsAlways(session.user, 'client|tracking')) {
      throw new CommandError('NOPERM BCAST reports every changed key, so it requires read access to all keys')
    }
    server.tracking.begin(session, mode)
  } else server.tracking.forget(session)
  reply.ok()
}

interface TrackingOptions {
  readonly words: ReadonlySet<string>
  readonly redirect: number
  readonly prefixes: readonly string[]
}

function readOptions(call: Call): TrackingOptions {
  const { arguments: args, server } = call
  const words = new Set<string>()
  const prefixes: string[] = []
  let redirect = 0
  for (let index = 3; index < args.count; index++) {
    const word = args.text(index).toUpperCase()
    const hasMore = index + 1 < args.count
    if (word === 'REDIRECT' && hasMore) {
      if (redirect !== 0) throw new CommandError('ERR A client can only redirect to a single other client')
      redirect = Number(integerAt(call, ++index))
      if (!server.sessions.has(redirect)) {
        throw new CommandError('ERR The client ID you want redirect to does not exist')
      }
    } else if (word === 'PREFIX' && hasMore) prefixes.push(Buffer.from(args.copy(++index)).toString('latin1'))
    else if (['BCAST', 'OPTIN', 'OPTOUT', 'NOLOOP'].includes(word)) words.add(word)
    else throw new CommandError(syntaxError)
  }
  return { words, redirect, prefixes }
}

/** Validates the options against the client's current tracking mode and returns the new mode. */
function modeOf({ words, redirect, prefixes }: TrackingOptions, before: TrackingMode | undefined): TrackingMode {
  const isBroadcast = words.has('BCAST')
  const [isOptIn, isOptOut] = [words.has('OPTIN'), words.has('OPTOUT')]
  if (!isBroadcast && prefixes.length > 0) throw new CommandError('ERR PREFIX option requires BCAST mode to be enabled')
  if (before !== undefined && before.isBroadcast !== isBroadcast)
    throw new CommandError(notSwitched('BCAST mode on/off'))
  if (isBroadcast && (isOptIn || isOptOut)) throw new CommandError('ERR OPTIN and OPTOUT are not compatible with BCAST')
  if (isOptIn && isOptOut) throw new CommandError("ERR You can't specify both OPTIN mode and OPTOUT mode")
  if ((isOptIn && before?.reads === 'not_excluded') || (isOptOut && before?.reads === 'chosen')) {
    throw new CommandError(notSwitched('OPTIN/OPTOUT mode'))
  }
  const known = [...(before?.prefixes ?? [])]
  refuseOverlaps(prefixes, known)
  const added = isBroadcast && prefixes.length === 0 ? [''] : prefixes
  return {
    isBroadcast,
    isNoLoop: words.has('NOLOOP'),
    reads: isOptIn ? 'chosen' : isOptOut ? 'not_excluded' : 'all',
    redirect,
    prefixes: new Set([...known, ...added]),
  }
}

function notSwitched(what: string): string {
  return `ERR You can't switch ${what} before disabling tracking for this client, and then re-enabling it with a different mode.`
}

/** The number and size of a client's prefixes are limited, because every changed key is compared with each of them. */
const prefixesMax = 100
const prefixBytesMax = 1024

/** Rejects overlapping prefixes, which would report a key twice. */
function refuseOverlaps(prefixes: readonly string[], known: readonly string[]): void {
  if (prefixes.length + known.length > prefixesMax || prefixes.some(({ length }) => length > prefixBytesMax)) {
    throw new CommandError(`ERR a client may have at most ${prefixesMax} prefixes of at most ${prefixBytesMax} bytes`)
  }
  const overlaps = (one: string, other: string): boolean => one.startsWith(other) || other.startsWith(one)
  prefixes.forEach((prefix, i) => {
    const existing = known.find((other) => overlaps(prefix, other))
    const provided = prefixes.slice(i + 1).find((other) => overlaps(prefix, other))
    const [other, what] = existing === undefined ? [provided, 'another provided'] : [existing, 'an existing']
    if (other === undefined) return
    throw new CommandError(
      `ERR Prefix '${prefix}' overlaps with ${what} prefix '${other}'. Prefixes for a single client must not overlap.`,
    )
  })
}
