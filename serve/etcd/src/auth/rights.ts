/** What a caller may do: the union of its etcd roles and, for a server user, its ACL rules. */

import type { User, Users } from '@orbitkv/access'
import { type Interval, intervalOf, type KeyRange, keyBytes, prefixRange, singleKey } from '../key-range.ts'
import { failures } from '../wire/failures.ts'

export type Access = 'READ' | 'WRITE'

export interface Grant extends Interval {
  readonly type: Access | 'READWRITE'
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
    if (!this.isAdmin) throw failures.permissionDenied()
  }

  /** The grants must cover the whole range, whichever keys exist. */
  assert(access: Access, range: KeyRange): void {
    if (this.isAdmin) return
    const wanted = intervalOf(range)
    let coveredTo = wanted.start
    for (const { type, start, end } of this.#grants) {
      if ((type !== access && type !== 'READWRITE') || start > coveredTo || end <= coveredTo) continue
      coveredTo = end
      if (coveredTo >= wanted.end) return
    }
    throw failures.permissionDenied()
  }
}

/** GET allows reading; SET with DEL allows writing. Only exact and `prefix*` patterns describe a range. */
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
