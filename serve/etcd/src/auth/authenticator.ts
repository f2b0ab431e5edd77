/** Identifies callers by password, token or client certificate. */

import type { AccessRegistry } from '@orbitkv/access'
import { Mutex } from '@orbitkv/base'
import { GrpcError, type Peer, status } from '@orbitkv/grpc'
import type { Shard } from '@orbitkv/shard'
import { intervalOf } from '../key-range.ts'
import type { State } from '../shard/state.ts'
import { failures } from '../wire/failures.ts'
import type { RequestOf } from '../wire/methods.ts'
import { type Accounts, root } from './accounts.ts'
import { isBcrypt, matches, scryptHash } from './passwords.ts'
import { aclGrants, Refusal, Rights } from './rights.ts'
import { Tokens } from './tokens.ts'

export interface Caller {
  readonly peer: Peer
  readonly token: string | undefined
  /**
   * The time at which the token must have been valid, normally the start of the call. It is 0 for a stream whose token
   * was accepted earlier, because an open stream continues after its token expires.
   */
  readonly startedAt: number
}

const loginsWaitingMax = 256
const nameLengthMax = 1024

export function isLoopback({ address }: Peer): boolean {
  return /^(127\.|::ffff:127\.|::1$)/.test(address)
}

export class Authenticator {
  readonly tokens: Tokens
  readonly #state: State
  readonly #accounts: Accounts
  readonly #registry: AccessRegistry
  readonly #shard: Pick<Shard, 'clock' | 'signal'>
  readonly #logins = new Mutex()
  #loginsWaiting = 0

  constructor(state: State, accounts: Accounts, registry: AccessRegistry, shard: Pick<Shard, 'clock' | 'signal'>) {
    this.tokens = new Tokens(state, accounts, shard.clock)
    this.#state = state
    this.#accounts = accounts
    this.#registry = registry
    this.#shard = shard
  }

  get isRequired(): boolean {
    return this.#accounts.isEnabled || !this.#registry.isOpenToAll
  }

  /**
   * Checks a password and returns a token. Logins run one at a time, so that parallel guesses cannot bypass the limit
   * on failed logins, and so that scrypt does not occupy the threads needed for disk I/O.
   */
  async login(request: RequestOf<'authenticate'>, { address }: Peer): Promise<string> {
    if (this.#registry.users.isIncomplete) throw failures.noLeader()
    if (!this.isRequired) throw failures.authNotEnabled()
    if (request.name.length > nameLengthMax) throw new Refusal(failures.authFailed(), '', 'the name is too long')
    if (this.#loginsWaiting >= loginsWaitingMax) throw failures.tooManyRequests()
    this.#loginsWaiting++
    return this.#logins.run(() => this.#checkPassword(request, address)).finally(() => this.#loginsWaiting--)
  }

  /** Identifies the caller and returns its rights. Throws a `Refusal` if the caller cannot be authenticated. */
  rightsOf({ peer, token, startedAt }: Caller): Rights {
    if (this.#registry.users.isIncomplete) throw failures.noLeader()
    const name = peer.certificateName
    if (!this.isRequired) {
      if (peer.isVerified || isLoopback(peer)) return Rights.unrestricted
      const text = 'remote clients need credentials: enable authentication, or use client certificates'
      throw new Refusal(new GrpcError(status.permissionDenied, text), '', 'a remote client without credentials')
    }
    if (token) return this.#rightsOfUser(this.tokens.verify(token, startedAt))
    if (name === undefined)
      throw new Refusal(failures.userEmpty(), '', 'no token, and no client certificate with a common name')
    return this.#rightsOfUser(name)
  }

  #rightsOfUser(name: string): Rights {
    const accounts = this.#accounts
    if (!accounts.hasUser(name)) throw new Refusal(failures.permissionDenied(), name, 'no enabled user has this name')
    const user = accounts.serverUser(name)
    const roles = accounts.rolesOf(name)
    const isAclAdmin = user?.selectors.some(({ allowsAllKeys, commands }) => allowsAllKeys && commands.allowsAll)
    if (isAclAdmin || roles.includes(root)) return new Rights(name, true, [])
    const permissions = roles.flatMap((role) => accounts.permissionsOf(role))
    const grants = permissions.map((permission) => ({ ...intervalOf(permission), type: permission.permType }))
    return new Rights(name, false, user ? [...grants, ...aclGrants(user, this.#registry.users)] : grants)
  }

  async #checkPassword({ name, password }: RequestOf<'authenticate'>, address: string): Promise<string> {
    const { guard } = this.#registry
    const { clock, signal } = this.#shard
    const accounts = this.#accounts
    if (guard.waitMs(address, name, clock.now()) > 0) {
      throw new Refusal(failures.tooManyRequests(), name, 'too many failed logins')
    }
    const stored = accounts.passwordOf(name)
    const isMatch = await matches(password, stored)
    // Convert a bcrypt hash imported from etcd to scrypt. Its salt is reused, which is as safe as a new salt.
    const rehashed = isMatch && isBcrypt(stored!) && (await scryptHash(password, stored!.slice(7, 29)))
    signal.throwIfAborted()
    const isValid = accounts.serverUser(name)?.hasPassword(Buffer.from(password)) ?? isMatch
    if (!isValid || accounts.passwordOf(name) !== stored) {
      guard.failed(address, name, clock.now(), Buffer.from(password))
      throw new Refusal(failures.authFailed(), name, accounts.hasUser(name) ? 'wrong password' : 'no such user')
    }
    guard.succeeded(address, name)
    if (rehashed)
      this.#state.writeIfPossible(() => accounts.changePassword(name, { password: rehashed, bcrypt: stored! }))
    return this.tokens.issue(name)
  }
}
