/** Guesses that credentials are a one-time ticket if `authenticate` reads them. runtime/login-guesses.ts has the other guesses. */

import { hasCode, warnOnce } from '@orbitkv/base'
import type { AuthenticationRequest } from '../api/types.ts'
import type { HostedType } from '../hosted-type.ts'

/** Authenticates an open stream again, and keeps its caller if the hook judges it by its credentials. */
export async function keepTicketHolder(
  type: HostedType,
  request: AuthenticationRequest,
  ticketHolder: string,
  authenticate: () => Promise<string>,
): Promise<string> {
  // Credentials that the hook ignores must not let a stream outlast its cookie.
  const { credentials } = request
  let isTicket = false
  Object.defineProperty(request, 'credentials', {
    get() {
      isTicket = true
      return credentials
    },
  })
  const checked = authenticate()
  // An outage says nothing about the credentials.
  const caller = await checked.catch((error) => (hasCode(error, 'actors.auth_unavailable') ? ticketHolder : undefined))
  if (!isTicket) return checked
  if (type.identify(caller) !== type.identify(ticketHolder)) {
    const problem = `a stream of actor type ${type.name} stays open although its credentials no longer give its caller`
    warnOnce(
      'actors.unauthenticated',
      `${problem}; set reauthenticate to true to end such streams, or to false to keep them`,
    )
  }
  return ticketHolder
}
