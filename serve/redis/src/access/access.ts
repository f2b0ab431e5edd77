/**
 * Authentication and authorization for Redis connections.
 *
 * Every command is checked before it runs or is queued, and again when EXEC runs it. For an unrestricted user, the check is
 * a single boolean (executor.ts). A denied command gets Redis 7.0's error reply, and is counted and recorded for ACL LOG. No
 * text produced here contains a password.
 */

import type { AuditSubject, UserChange, UsersFile } from '@orbitkv/access'
import {
  type AccessLimits,
  type AccessRegistry,
  accessErrors,
  Catalogue,
  type CatalogueEntry,
  type Denial,
  type DenialContext,
  type DenialLog,
  type DenialReason,
  type LoginGuard,
  type Rates,
  textOf,
  type User,
  type Users,
} from '@orbitkv/access'
import type { Clock, Log } from '@orbitkv/runtime'
import { auditedArguments, databaseOf } from '../core/audited.ts'
import type { Call, Command } from '../core/command.ts'
import { categoriesOf } from '../core/command.ts'
import { describeClient } from '../core/describe-client.ts'
import type { DenialCounts } from '../core/services.ts'
import type { Session } from '../core/session.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { unauthenticatedUser } from './built-in-users.ts'
import { Uses, usesChannels, usesOf } from './key-uses.ts'
import {
  changedRules,
  denialText,
  notLoggedIn,
  rateText,
  scriptDenialText,
  waitText,
  wrongPassword,
} from './refusals.ts'

export interface AccessOptions {
  readonly registry: AccessRegistry
  readonly commands: Iterable<Command>
  readonly clock: Clock
  readonly log: Log
}

/** User names and objects in ACL LOG are truncated to this length, because clients choose them. */
const shownCharsMax = 128

const loading = `LOADING ${accessErrors.users_unknown().message}`

/** The permission to call actors, which is not a Redis command. The `eval` permission covers it. */
const actorRight: CatalogueEntry = {
  name: 'orbit.actor',
  classes: ['scripting', 'slow'],
  isOpen: false,
  partOf: 'eval',
}

/** A token needs this permission to reach actors past their own hooks: to inspect, query or delete them, or to manage their runs. */
const inspectRight: CatalogueEntry = { name: 'orbit.inspect', classes: ['admin', 'slow', 'dangerous'], isOpen: false }

/** A token needs this permission to act as an operator of the order store, if its user is one. */
const operatorRight: CatalogueEntry = { name: 'orbit.operator', classes: ['admin', 'slow', 'dangerous'], isOpen: false }

/** The permission to read the depth of an order book and nothing else. It has the categories of `get`. */
const depthRight: CatalogueEntry = {
  name: 'orbit.depth',
  classes: ['read', 'string', 'fast'],
  isOpen: false,
  partOf: 'get',
}

/** The commands of Redis 7.0 to 7.4 and Valkey 9.1 that this server lacks. An ACL file of theirs may name them. */
const absentCommands = [
  'asking cluster|myshardid failover fcall fcall_ro migrate psync replconf restore-asking sync',
  'hexpire hexpireat hexpiretime hpersist hpexpire hpexpireat hpexpiretime hpttl httl',
  'client|capa client|import-source clusterscan delifeq hgetdel hgetex hsetex msetex script|show',
  'cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations cluster|migrateslots cluster|slot-stats cluster|syncslots',
  'commandlog commandlog|get commandlog|help commandlog|len commandlog|reset',
].flatMap((line) => line.split(' '))

/** The commands that access rules can name. */
export function catalogueOf(commands: Iterable<Command>): Catalogue {
  const entries = Array.from(commands, (command) => ({
    name: command.fullName,
    classes: categoriesOf(command),
    isOpen: command.flags.includes('no_auth'),
    usesChannels: usesChannels(command),
  }))
  return new Catalogue([...entries, actorRight, inspectRight, operatorRight, depthRight], absentCommands)
}

/** Rate limits do not apply to the commands with which an administrator finds and ends an overload. */
const rescueCommands = new Set(['client|list', 'client|kill', 'config|get', 'config|set', 'acl|setuser', 'acl|deluser'])

export class Access {
  readonly registry: AccessRegistry
  readonly users: Users
  readonly denials: DenialLog
  readonly denied: DenialCounts = { auth: 0, command: 0, key: 0, channel: 0, rate: 0 }
  readonly limits: AccessLimits
  readonly file: UsersFile | undefined
  readonly #guard: LoginGuard
  readonly #rates: Rates
  readonly #clock: Clock
  readonly #log: Log
  readonly #uses = new Uses()
  /** The sessions that began while it was unknown whether the default user needs a password. */
  readonly #early = new WeakSet<Session>()

  constructor({ registry, commands, clock, log }: AccessOptions) {
    for (const command of commands) command.right = registry.users.catalogue.numberOf(command.fullName) ?? -1
    this.registry = registry
    this.users = registry.users
    this.denials = registry.denials
    this.limits = registry.limits
    this.file = registry.file
    this.#guard = registry.guard
    this.#rates = registry.rates
    this.#clock = clock
    this.#log = log
  }

  /** Call this after changing `limits`, to apply the new values. */
  limitsChanged(): void {
    this.registry.limitsChanged()
  }

  /** Whether anyone who connects may run commands. Protected mode then accepts only loopback connections. */
  get isOpenToAll(): boolean {
    return this.registry.isOpenToAll
  }

  /** The user of a new or reset connection. If the default user is at its limit, an administrator can still log in. */
  firstUserOf(session: Session): User {
    const { entry } = session
    if (this.users.isIncomplete) this.#early.add(session)
    entry?.logIn(undefined)
    const isAdmitted = this.isOpenToAll && entry?.logIn(this.users.default.name) === undefined
    return isAdmitted ? this.users.default : unauthenticatedUser
  }

  /** Authenticates a session. Returns the error reply on failure. */
  logIn(session: Session, name: string, password: Uint8Array, command: 'AUTH' | 'HELLO'): string | undefined {
    if (this.users.isPending(name)) return loading
    const nowMs = this.#clock.now()
    const address = session.remote.host
    const waitMs = this.#guard.waitMs(address, name, nowMs)
    const attempt = { event: 'login', protocol: 'redis', user: name, address, action: command } as const
    if (waitMs > 0) {
      this.registry.audit.record({ ...attempt, outcome: 'locked' }, nowMs)
      this.denied.auth++
      return waitText(waitMs)
    }
    const user = this.users.authenticate(name, password)
    this.registry.audit.record({ ...attempt, outcome: user === undefined ? 'failed' : 'ok' }, nowMs)
    if (user === undefined) {
      this.#recordDenial(session, 'auth', 'toplevel', command, name)
      if (this.#guard.failed(address, name, nowMs, password)) {
        this.#log('warn', `too many failed logins from ${address}; further attempts are refused for a while`)
      }
      return wrongPassword
    }
    this.#guard.succeeded(address, name)
    const refusal = session.entry?.logIn(user.name)
    if (refusal === undefined) session.user = user
    else session.closeAfterReply()
    return refusal && `ERR ${refusal.message}`
  }

  audit({ fullName }: Command, { arguments: args, session }: Call, outcome: 'allowed' | 'denied'): void {
    // A command forwarded by another worker was already audited there.
    const target = session.isLane ? undefined : auditedArguments(fullName, args)
    if (target === undefined) return
    const event = { event: 'admin', ...subjectOf(session), action: fullName, outcome, target } as const
    const database = fullName === 'flushdb' && { database: databaseOf(session) }
    this.registry.audit.record({ ...event, ...database }, this.#clock.now())
  }

  auditUsers(session: Session, changes: readonly UserChange[]): void {
    for (const change of changes) {
      this.registry.audit.record({ event: 'user', ...subjectOf(session), ...change, outcome: 'ok' }, this.#clock.now())
    }
  }

  /** The arguments of any command may be another key or its value, so only such a user may see those in the slow log. */
  mayReadAll(user: User): boolean {
    return user.isFree || user.allowsPrefix(this.users.catalogue.numberOf('get') ?? -1, new Uint8Array(0))
  }

  /** Whether the user still has permission for the key or prefix of an ORBIT.WATCH. */
  allowsWatch(user: User, { key, prefix }: { key?: Uint8Array; prefix?: Uint8Array }): boolean {
    const keys = key === undefined ? [] : [{ bytes: key, start: 0, end: key.length, isRead: true, isWritten: false }]
    const command = this.users.catalogue.numberOf('orbit.watch') ?? -1
    const firstArgument = (): string => (key === undefined ? 'prefix' : 'key')
    const use = { command, firstArgument, keys, keyCount: keys.length, channels: [], channelCount: 0, prefix }
    return user.denies({ ...use, touchesUnknownKeys: false }) === undefined
  }

  /** Returns undefined if the session may run the command now, otherwise the error reply. */
  refusal(command: Command, call: Call): string | undefined {
    const { session } = call
    if (session.user === unauthenticatedUser && this.#early.delete(session)) session.user = this.firstUserOf(session)
    const { user } = session
    if (user === unauthenticatedUser && !command.flags.includes('no_auth'))
      return this.users.isPending(this.users.default.name) ? loading : notLoggedIn
    if (user !== unauthenticatedUser && !user.allowsAlways(command.right)) {
      const denial = this.#denial(command, call, session.transaction === undefined ? 'toplevel' : 'multi')
      if (denial !== undefined) return denialText(denial, command)
    }
    if (!this.users.isCounted || session.isLane || rescueCommands.has(command.fullName)) return undefined
    // An administrator starts as the default user too, whose rate others may have used up.
    return (command.name === 'auth' || command.name === 'hello') && user === this.users.default
      ? undefined
      : this.#overRate(session)
  }

  /** Like `refusal`, for a command that was allowed when it was queued. */
  refusalInTransaction(command: Command, call: Call): string | undefined {
    const denial = this.#denial(command, call, 'multi')
    return denial === undefined ? undefined : changedRules(denial)
  }

  /** Like `refusal`, for a command called by a script. */
  refusalInScript(command: Command, call: Call): string | undefined {
    const denial = this.#denial(command, call, 'lua')
    return denial === undefined ? undefined : scriptDenialText(denial)
  }

  /** Like `refusal`, for a command that was allowed before it blocked. */
  refusalAfterWait(command: Command, call: Call): string | undefined {
    const denial = this.#denial(command, call, 'toplevel')
    return denial === undefined ? undefined : denialText(denial, command)
  }

  /** Whether a user may run a command with any arguments. */
  allowsAlways(user: User, fullName: string): boolean {
    return user.allowsAlways(this.users.catalogue.numberOf(fullName) ?? -1)
  }

  /** Counts bytes received from or sent to a session toward the rate limits. */
  countBytes({ user, remote, isLane }: Session, bytes: number): void {
    if (!this.users.isCounted || isLane) return
    this.#rates.count(countedName(user), remote.host, bytes, this.#clock.now())
  }

  /** Returns the reason why a user may not run a command, if any. Its arguments start at `offset`. */
  denialOf(user: User, command: Command, args: Arguments, offset = 0): Denial | undefined {
    const { right } = command
    // A command that is missing from the catalogue is denied to everyone.
    if (right < 0) return { reason: 'command', object: undefined }
    if (user.allowsAlways(right)) return undefined
    return user.denies(usesOf(command, args, offset, this.#uses))
  }

  #denial(command: Command, call: Call, context: DenialContext): Denial | undefined {
    const { session, arguments: args } = call
    const denial = this.denialOf(session.user, command, args)
    if (denial === undefined) return undefined
    if (command.isAudited) this.audit(command, call, 'denied')
    const object = denial.object === undefined ? command.fullName : textOf(denial.object)
    this.#recordDenial(session, denial.reason, context, object, session.user.name)
    return denial
  }

  #overRate({ user, remote }: Session): string | undefined {
    const denial = this.#rates.admit(countedName(user), remote.host, this.#clock.now())
    if (denial === undefined) return undefined
    this.denied.rate++
    return rateText(denial)
  }

  #recordDenial(session: Session, reason: DenialReason, context: DenialContext, object: string, user: string): void {
    this.denied[reason]++
    const nowMs = this.#clock.now()
    this.denials.add(
      {
        reason,
        context,
        object: object.slice(0, shownCharsMax),
        user: user.slice(0, shownCharsMax),
        client: describeClient(session, nowMs),
      },
      nowMs,
    )
  }
}

function subjectOf({ user, remote }: Session): AuditSubject {
  return { protocol: 'redis', user: user.name, address: remote.host }
}

/**
 * Returns the user name that rate limits are charged to. An unauthenticated client has none: it is displayed as the
 * default user, but must not consume that user's quota.
 */
function countedName(user: User): string | undefined {
  return user === unauthenticatedUser ? undefined : user.name
}
