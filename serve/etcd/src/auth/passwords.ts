/**
 * Password hashing. Logins are checked against a scrypt hash, which Node computes natively. etcd supports only bcrypt,
 * so a bcrypt hash is also stored for export. A user imported from etcd has only a bcrypt hash until the first login.
 */

import { scrypt, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'
import { Mutex } from '@orbitkv/base'
import type { RandomUint32 } from '@orbitkv/runtime'
import { startOwnThread } from '@orbitkv/runtime'
import { randomHex } from '../shard/state.ts'
import type { Credentials } from './accounts.ts'

/** Stored instead of a hash for a user who can log in only by certificate. */
export const noPassword = '!'

/** etcd's default cost. */
const bcryptPrefix = '$2a$10$'
const bcryptSaltLength = 22
/** bcrypt ignores the bytes of a password beyond this length. */
const bcryptPasswordBytesMax = 72
const threads = new Mutex()

export function isBcrypt(hash: string): boolean {
  return /^\$2[aby]\$(0[4-9]|[12]\d|3[01])\$[./A-Za-z\d]{53}$/.test(hash)
}

export async function credentialsFor(password: string, random: RandomUint32): Promise<Credentials> {
  const credentials = { password: await scryptHash(password, randomHex(random)) }
  if (Buffer.byteLength(password) > bcryptPasswordBytesMax) return credentials
  const salt = Buffer.from(randomHex(random), 'hex').toString('base64').replaceAll('+', '.').slice(0, bcryptSaltLength)
  return { ...credentials, bcrypt: await bcryptHash(password, bcryptPrefix + salt) }
}

/**
 * Checks a password. It is hashed even if there is no stored hash, so that timing does not reveal which users exist.
 */
export async function matches(password: string, stored = noPassword): Promise<boolean> {
  const hash = isBcrypt(stored) ? bcryptHash(password, stored) : scryptHash(password, stored.split(':')[0]!)
  return isEqual(await hash, stored)
}

/** Returns `salt:hash`. */
export async function scryptHash(password: string, salt: string): Promise<string> {
  const hash = (await promisify(scrypt)(password, salt, 32)) as Buffer
  return `${salt}:${hash.toString('hex')}`
}

/**
 * Computes a bcrypt hash. `setting` supplies the cost and salt, as a full hash or a prefix of one. Hashing takes 0.1 s
 * in JavaScript, so it runs in a worker thread.
 */
function bcryptHash(password: string, setting: string): Promise<string> {
  return threads.run(async () => {
    const file = new URL(import.meta.url.endsWith('.ts') ? './bcrypt-thread.ts' : './bcrypt-thread.js', import.meta.url)
    return new Promise<string>((resolve, reject) => {
      startOwnThread(file, { workerData: { password, setting } }, reject).once('message', resolve)
    })
  })
}

export function isEqual(a: string, b: string): boolean {
  return Buffer.byteLength(a) === Buffer.byteLength(b) && timingSafeEqual(Buffer.from(a), Buffer.from(b))
}
