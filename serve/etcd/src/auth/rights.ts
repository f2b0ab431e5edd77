/**
 * What a caller may do: the union of its etcd roles and, if it is a user of the server's Redis-style ACL, its ACL
 * rules.
 */

import type { User, Users } from '@orbitkv/access'
import { GrpcError } from '@orbitkv/grpc'
import { type Interval, intervalOf, type KeyRange, keyBytes, prefixRange, singleKey } from '../key-range.ts'
import { failures } from '../wire/failures.ts'

export type Access = 'READ' | 'WRITE'

const loggedKeyLengthMax = 200

export interface Grant extends Interval {
  readonly type: Access | 'READWRITE'
}

/** An error for the client, with a reason that only the server's log may show. */
export class Refusal extends GrpcError {
  readonly user: string
  readonly reason: string

  constructor(error: GrpcError, user: string, reason: string) {
    super(error.status, error.message)
    this.user = user
    this.reason = reason
  }
}

export class Rights {
  static readonly unrestricted = new Rights('', true, [])
  readonly name: string
  readonly isAdmin: boolean
  /** Sorted by start. */
  readonly #grants: readonly Grant[]

  constructor(name: string, isAdmin: boolean, grants: readonly Grant[]) {
    this.name = name
    this.isAdmin = isAdmin
    this.#grants = grants.toSorted((a, b) => (a.start < b.start ? -1 : 1))
  }

  assertAdmin(): void {
    if (!this.isAdmin) throw new Refusal(failures.permissionDenied(), this.name, 'the request needs the root role')
  }

  /** Throws unless the grants cover the whole range, regardless of which keys currently exist in it. */
  assert(access: Access, range: KeyRange): void {
    if (!this.isAdmin) this.assertInterval(access, intervalOf(range))
  }

  assertInterval(access: Access, wanted: Interval): void {
    if (this.isAdmin) return
    let coveredTo = wanted.start
    for (const { type, start, end } of this.#grants) {
      if ((type !== access && type !== 'READWRITE') || start > coveredTo || end <= coveredTo) continue
      coveredTo = end
      if (coveredTo >= wanted.end) return
    }
    const key = JSON.stringify(coveredTo.slice(0, loggedKeyLengthMax))
    throw new Refusal(failures.permissionDenied(), this.name, `no ${access} permission for ${key}`)
  }
}

/**
 * Translates a user's Redis ACL rules into etcd grants. Permission for GET gives read access, and permission for both
 * SET and DEL gives write access. Key patterns other than exact keys and `prefix*` are ignored.
 */
export function aclGrants(user: User, { catalogue }: Users): Grant[] {
  return user.selectors.flatMap(({ commands, keysText }) => {
    const allows = (name: string): boolean => {
      const command = catalogue.numberOf(name)
      return command !== undefined && commands.allows(command, () => undefined)
    }
    return keysText.split(' ').flatMap((rule) => {
      const [, only, literal, star] = /^(?:%([RW]))?~([^*?[\\]*)(\*?)$/.exec(rule) ?? []
      if (literal === undefined) return []
      const interval = intervalOf((star ? prefixRange : singleKey)(keyBytes(literal)))
      const grants: Grant[] = []
      if (only !== 'W' && allows('get')) grants.push({ ...interval, type: 'READ' })
      if (only !== 'R' && allows('set') && allows('del')) grants.push({ ...interval, type: 'WRITE' })
      return grants
    })
  })
}
