/** A session is a user's name and an expiry time, signed with a secret that the backend and the actors share. */

import { createHmac, timingSafeEqual } from 'node:crypto'

const sessionMs = 24 * 60 * 60 * 1000

export function sessionOf(name: string, expiresAt = Date.now() + sessionMs): string {
  const secret = process.env.SESSION_SECRET
  if (!secret) throw new Error('set SESSION_SECRET')
  const claim = `${name}.${expiresAt}`
  return `${claim}.${createHmac('sha256', secret).update(claim).digest('base64url')}`
}

/** Returns the user's name, or undefined if the session is forged or has expired. */
export function userOf(session = ''): string | undefined {
  const [name, expiresAt] = session.split('.')
  const [given, expected] = [Buffer.from(session), Buffer.from(sessionOf(name, Number(expiresAt)))]
  const isSigned = given.length === expected.length && timingSafeEqual(given, expected)
  return isSigned && Number(expiresAt) > Date.now() ? name : undefined
}
