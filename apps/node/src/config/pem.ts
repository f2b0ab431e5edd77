/** Reads the certificates and keys that a configuration names. */

import { cliErrors } from '../errors.ts'
import { readOperatorFile, whyUnreadable } from './operator-file.ts'

/** Reads a PEM file. Throws `cli.tls_file` if it is unreadable. */
export function readPem(path: string): string {
  try {
    return readOperatorFile(path).toString()
  } catch (error) {
    throw unreadablePem(path, error)
  }
}

export function unreadablePem(path: string, error: unknown): Error {
  return cliErrors.tls_file({ path, reason: whyUnreadable(error) }, error)
}
