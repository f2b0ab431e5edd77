/**
 * Appends audit entries to a file as JSON lines. The file is opened for each line, so workers share it and rotation
 * needs no signal.
 */

import { appendFileSync } from 'node:fs'
import type { AuditEntry } from '@orbitkv/access'
import type { Log } from '@orbitkv/runtime'
import { whyUnreadable } from '../config/operator-file.ts'
import { cliErrors } from '../errors.ts'

const ownerOnly = { mode: 0o600 }

/**
 * Returns a function that appends one audit entry. Throws if the file is not writable at startup. Later write failures
 * are logged, and do not fail requests.
 */
export function auditFile(path: string, log: Log): (entry: AuditEntry, nowMs: number) => void {
  try {
    appendFileSync(path, '', ownerOnly)
  } catch (error) {
    throw cliErrors.unwritable_setting({ setting: 'access.audit_file', path, reason: whyUnreadable(error) }, error)
  }
  let lost = 0
  return (entry, nowMs) => {
    const line = JSON.stringify({ time: new Date(nowMs).toISOString(), ...entry, ...(lost > 0 ? { lost } : {}) })
    try {
      // JSON leaves the C1 controls unescaped, and a terminal would interpret them.
      const text = line.replace(/[\x7f-\x9f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`)
      appendFileSync(path, `${text}\n`, ownerOnly)
      lost = 0
    } catch (error) {
      if (lost++ === 0)
        log('error', `cannot write the audit log ${path}; entries are lost until it is writable again`, error)
    }
  }
}
