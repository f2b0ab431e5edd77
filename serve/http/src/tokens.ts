/**
 * Short-lived tokens, each for one user and a narrower set of rights. Spec: docs/formats/kv-tokens-v1.md
 *
 * A token is random and says nothing. The store has its digest and what it grants, so it works on every node and can be revoked.
 */

import { hash } from 'node:crypto'
import { accessErrors, textOf, User } from '@orbitkv/access'
import { messageOf, second } from '@orbitkv/base'
import { KvSession, type StoredGrant, type TokenRequest } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import { realRandomUint32 } from '@orbitkv/runtime'
import type { Grant, SharedAccess } from './access.ts'
import { httpErrors } from './errors.ts'

const prefix = 'orbit-token-'
export const tokenPattern: RegExp = new RegExp(`^${prefix}[\\w-]{43}$`)
const bearer = new RegExp(`^bearer +(${prefix}[\\w-]{43})$`, 'i')
/** Below the time for which a client waits on a silent node. */
const timeoutMs = 4 * second

interface GrantRecord {
  readonly user: string
  readonly rules: readonly string[]
  /** Ties the token to the passwords that its user had. */
  readonly passwords: string
  /** Its user's `since`, which makes the token end with that user. Absent for 0. */
  readonly since?: number
}

export function tokenIn(authorization: string | undefined): string | undefined {
  return authorization === undefined ? undefined : bearer.exec(authorization)?.[1]
}

export class Tokens {
  readonly #router: Router
  readonly #users: SharedAccess['users']

  constructor(router: Router, { users }: SharedAccess) {
    this.#router = router
    this.#users = users
  }

  async issue(user: User, rules: readonly string[], ttl: number): Promise<string> {
    if (this.#users.isIncomplete) throw accessErrors.users_unknown()
    this.#scopeOf(rules)
    const random = Uint32Array.from({ length: 8 }, realRandomUint32)
    const token = prefix + Buffer.from(random.buffer).toString('base64url')
    const record: GrantRecord = {
      user: user.name,
      rules,
      passwords: passwordsOf(user, token),
      ...(user.since !== 0 && { since: user.since }),
    }
    await this.#send({ kind: 'token', action: 'put', digest: digestOf(token), grant: JSON.stringify(record), ttl })
    return token
  }

  async revoke(token: string): Promise<void> {
    await this.#send({ kind: 'token', action: 'delete', digest: digestOf(token) })
  }

  /** Undefined once it has expired or is revoked, or its user has been disabled or deleted, or has other passwords. */
  async lookUp(token: string): Promise<(Grant & Pick<StoredGrant, 'leftMs'>) | undefined> {
    if (this.#users.isIncomplete) throw accessErrors.users_unknown()
    const stored = await this.#send({ kind: 'token', action: 'get', digest: digestOf(token) })
    if (stored === undefined) return undefined
    const record = JSON.parse(stored.grant) as GrantRecord
    const user = this.#users.get(record.user)
    if (user?.isEnabled !== true || user.since !== (record.since ?? 0)) return undefined
    if (passwordsOf(user, token) !== record.passwords) return undefined
    return { user, scope: this.#scopeOf(record.rules), leftMs: stored.leftMs }
  }

  #scopeOf(rules: readonly string[]): User {
    const scope = new User('', this.#users.catalogue, false)
    for (const [index, rule] of rules.entries()) {
      try {
        if (!/^([~%+-]|all(keys|commands)$)/i.test(rule)) throw new Error('expected a rule for keys or commands')
        scope.apply(textOf(Buffer.from(rule)))
      } catch (error) {
        throw httpErrors.bad_request({ problem: `body.rules.${index}: ${messageOf(error)}` })
      }
    }
    scope.settle()
    return scope
  }

  #send(request: TokenRequest): Promise<StoredGrant | undefined> {
    return new KvSession(this.#router, { timeoutMs }).accessToken(request)
  }
}

function digestOf(token: string): Uint8Array {
  return hash('sha256', token, 'buffer')
}

function passwordsOf({ hashes }: User, token: string): string {
  return hash('sha256', [token, ...hashes.toSorted()].join(' '), 'base64url')
}
