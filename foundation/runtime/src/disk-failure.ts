/**
 * Translates system errors to `disk.*` errors, and is the one place that says what they mean for a store:
 *
 *   a read fails with EIO or its like   these bytes are damaged, as if their checksum were wrong   `isUnreadable`
 *   EAGAIN, EINTR, ENOSPC or EDQUOT     the same write can succeed later                           `isTemporary`
 *   any other failed write or sync      nothing since the last good sync is known to be stored
 *
 * Other errors, such as an invalid argument or a bug, pass through unchanged, so that they are not mistaken for disk
 * failures.
 */

import { hasCode, isError } from '@orbitkv/base'
import { diskErrors } from './errors.ts'

type Namer = 'not_found' | 'exists' | 'not_a_directory' | 'read_only' | 'full' | 'busy' | 'too_many_open_files'

const errnoNames: Readonly<Record<string, Namer>> = {
  ENOENT: 'not_found',
  EEXIST: 'exists',
  ENOTDIR: 'not_a_directory',
  EACCES: 'read_only',
  EPERM: 'read_only',
  EROFS: 'read_only',
  ENOSPC: 'full',
  EDQUOT: 'full',
  EAGAIN: 'busy',
  EINTR: 'busy',
  EMFILE: 'too_many_open_files',
  ENFILE: 'too_many_open_files',
}

/** How drives and file systems report a bad sector, or a wrong checksum of their own. */
const unreadableErrnos: readonly string[] = ['EIO', 'EBADMSG', 'EILSEQ', 'ENODATA', 'EUCLEAN']

/** The coded error for a system error from `operation` on `path`. Any other error is returned unchanged. */
export function diskFailure(error: unknown, operation: string, path: string): unknown {
  if (!isSystemError(error)) return error
  const name = errnoNames[error.code]
  if (name === undefined) return diskErrors.failed({ operation, path, reason: error.message }, error)
  return diskErrors[name]({ path, reason: error.code }, error)
}

/** Runs synchronous system calls, and throws the coded error if one fails. Reads and writes avoid its closure. */
export function systemCall<Result>(operation: string, path: string, call: () => Result): Result {
  try {
    return call()
  } catch (error) {
    throw diskFailure(error, operation, path)
  }
}

/** Whether a read failed because of the bytes that it asked for. */
export function isUnreadable(error: unknown): boolean {
  return hasCode(error, 'disk.failed') && unreadableErrnos.some((code) => isErrno((error as Error).cause, code))
}

/** Whether a write or sync was refused for now. What it covered must be written again. */
export function isTemporary(error: unknown): boolean {
  return hasCode(error, 'disk.full') || hasCode(error, 'disk.busy')
}

/** True for a system error with this errno name. */
export function isErrno(error: unknown, code: string): boolean {
  return isSystemError(error) && error.code === code
}

function isSystemError(error: unknown): error is Error & { code: string } {
  return isError(error) && 'syscall' in error && 'code' in error && typeof error.code === 'string'
}
