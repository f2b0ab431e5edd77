/** Errors that an actor means its callers to see. */

import { encodeJson } from './json.ts'

export interface PublicErrorOptions extends ErrorOptions {
  readonly code?: string
  /** JSON for the caller. */
  readonly data?: unknown
}

/** Throw it from a method or hook. It is the only error whose text leaves a type with `errors: 'public'`. */
export class PublicError extends Error {
  override readonly name = 'PublicError'
  readonly code: string | undefined
  readonly data: unknown

  /** The caller receives the message, `code` and `data`; see `publicErrorOf`. */
  constructor(message: string, options: PublicErrorOptions = {}) {
    super(message, options)
    this.code = options.code
    this.data = options.data
    // The symbol is global, so that the error is recognised across copies of the package.
    Object.defineProperty(this, Symbol.for('orbitkv.public'), { value: encodeJson(this.data, 'the data of an error') })
  }
}

/** Returns what the `PublicError` behind a failed call or stream said, or undefined for any other error. */
export function publicErrorOf(
  error: unknown,
): { message: string; code: string | undefined; data: unknown } | undefined {
  const { reason: message, code, publicData } = Object(error).details ?? {}
  return publicData === undefined ? undefined : { message, code, data: publicData ? JSON.parse(publicData) : undefined }
}
