/**
 * The guesses about logins that a type gets unless it is strict or sets `reauthenticate`. They are released behaviour, and must not
 * change. runner/ticket-guess.ts has the one that needs the hook's own process.
 */

import { warnOnce } from '@orbitkv/base'
import type { HostedType } from '../hosted-type.ts'

/** Reports an effect of authenticating a stream again, unless its type has chosen whether to do that. */
export function warnOfRecheck({ name, rules }: HostedType, code: string, what: string): void {
  if (rules.logins !== 'guessed') return
  const remedy =
    'set reauthenticate to false to keep the first answer even after a logout, or to true to follow each change'
  warnOnce(code, `authenticate of actor type ${name} ${what}; ${remedy}`)
}

/**
 * Returns a caller that `authenticate` has invented, and which therefore has no login to lose. Such an answer differs from both the
 * one before and the one after it. The first may be a user who has just logged out, and the last one who has just logged in.
 */
export async function findGuest(
  type: HostedType,
  first: string,
  authenticate: () => Promise<string>,
): Promise<string | undefined> {
  if (!hasId(type, first)) return undefined
  const middle = await authenticate()
  if (!hasId(type, middle) || type.identify(middle) === type.identify(first)) return undefined
  const last = await authenticate()
  if (type.identify(middle) === type.identify(last)) return undefined
  warnOfRecheck(type, 'actors.unauthenticated', 'gave three callers for one connection, which uses the second answer')
  return middle
}

/** Whether two different answers count as one caller. This guess also applies with `reauthenticate: true`. */
export function mayBeOneCaller(type: HostedType, one: string, other: string): boolean {
  return type.rules.logins !== 'exact' && !hasId(type, one) && !hasId(type, other)
}

/** The object of a user who is logged in may differ each time, in something like an expiry time. */
function hasId(type: HostedType, caller: string): boolean {
  return type.manifest.callerId !== undefined || !caller.startsWith('{')
}
