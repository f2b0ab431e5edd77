/** Reads the certificates and keys that a configuration names. */

import { readFileSync } from 'node:fs'
import { cliErrors } from '../errors.ts'

/** Reads a PEM file. Throws `cli.tls_file` if it is unreadable. */
export function readPem(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    throw unreadablePem(path, error)
  }
}

export function unreadablePem(path: string, error: unknown): Error {
  return cliErrors.tls_file({ path, reason: (error as NodeJS.ErrnoException).code ?? 'unknown' }, error)
}
