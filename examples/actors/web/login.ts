/** Login: an actor for each user checks the password and signs a session, which the other actors verify without calling it. */

import { createHmac, randomBytes, scrypt, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'
import { defineActor, PublicError } from 'orbitkv/actors'
import * as v from 'valibot'

const sessionMs = 12 * 60 * 60 * 1000
const secret = process.env.SESSION_SECRET ?? ''
if (secret.length < 16) throw new Error('set SESSION_SECRET to at least 16 random characters, the same on every node')

const hashOf = promisify<string, Uint8Array, number, Buffer>(scrypt)
const sign = (text: string): string => createHmac('sha256', secret).update(text).digest('base64url')

export const User = defineActor({
  name: 'user',
  codec: 'superjson',
  state: () => ({ password: null as { salt: Uint8Array; hash: Uint8Array; setAt: Date } | null }),
  inputs: { logIn: [v.pipe(v.string(), v.minLength(8), v.maxLength(200))] },
  methods: {
    /** The first login sets the password. Resolves to a session. */
    async logIn(ctx, password: string): Promise<string> {
      if (!/^[a-z]\w{0,19}$/.test(ctx.id))
        throw new PublicError('a name is a small letter and up to 19 letters or digits')
      const salt = ctx.state.password?.salt ?? randomBytes(16)
      const hash = await hashOf(password, salt, 32)
      ctx.state.password ??= { salt, hash, setAt: new Date(ctx.now()) }
      if (!timingSafeEqual(hash, ctx.state.password.hash)) throw new PublicError('wrong password')
      const claim = `${ctx.id}.${ctx.now() + sessionMs}`
      return `${claim}.${sign(claim)}`
    },
  },
})

/** Throws unless the session is valid. */
export function verify(session = ''): { name: string } {
  const [name, expiresAt, signature = ''] = session.split('.')
  const [given, expected] = [Buffer.from(signature), Buffer.from(sign(`${name}.${expiresAt}`))]
  const isSigned = given.length === expected.length && timingSafeEqual(given, expected)
  if (!isSigned || Number(expiresAt) < Date.now()) throw new PublicError('log in first')
  return { name }
}
