/**
 * Appends audit entries to a file as JSON lines. The file is opened for each line, so workers share it and rotation
 * needs no signal.
 *
 * A thread writes the lines, and the worker waits for each, so that an action is on record before it runs. If the disk hangs,
 * the worker gives up waiting, and later lines queue until the thread has caught up.
 */

import { appendFileSync } from 'node:fs'
import { MessageChannel } from 'node:worker_threads'
import type { AuditEntry } from '@orbitkv/access'
import { startOwnThread } from '@orbitkv/runtime'
import { stateOf, whyUnreadable } from '../config/operator-file.ts'
import { cliErrors } from '../errors.ts'
import type { WorkerContext } from './component.ts'
import type { Warning } from './monitoring/warnings.ts'

const ownerOnly = { mode: 0o600 }
const waitMsMax = 100
const startWaitMsMax = 5000
const stopWaitMsMax = 5000
const syncWaitMsMax = 5000
/** Entries beyond this many are lost, and counted. */
const pendingMax = 10_000

export interface AuditFile {
  (entry: AuditEntry, nowMs: number): void
  /** Resolves to whether the last entry is on disk. */
  sync(): Promise<boolean>
  warnings(): Promise<Warning[]>
}

/**
 * Returns a function that appends one audit entry. Throws if the file is not writable at startup. Later write failures
 * are logged, and do not fail requests.
 */
export function auditFile(path: string, { clock, logger, onStop }: WorkerContext): AuditFile {
  try {
    appendFileSync(path, '', ownerOnly)
  } catch (error) {
    throw cliErrors.unwritable_setting({ setting: 'access.audit_file', path, reason: whyUnreadable(error) }, error)
  }
  const report = (error: unknown): void =>
    logger.log(
      'error',
      `cannot write the audit log ${path}; entries are lost until it is writable again (access.audit_file)`,
      error,
    )
  const pending = new Int32Array(new SharedArrayBuffer(4))
  // The start of the thread counts as an entry. Otherwise the first actions would run before they are on record.
  pending[0] = 1
  /** The number of entries in a row that the thread could not write. */
  const failures = new Int32Array(new SharedArrayBuffer(4))
  const file = new URL(import.meta.url.endsWith('.ts') ? './audit-thread.ts' : './audit-thread.js', import.meta.url)
  let isRunning = true
  let hasDied = false
  const thread = startOwnThread(file, { workerData: { path, pending, failures, ...ownerOnly } }, (cause) => {
    if (isRunning) report(cause)
    hasDied = isRunning
    isRunning = false
  })
  thread.on('message', report).unref()
  const catchUp = (patienceMs: number): void => {
    for (let count = Atomics.load(pending, 0); count > 0 && isRunning; count = Atomics.load(pending, 0)) {
      if (Atomics.wait(pending, 0, count, patienceMs) === 'timed-out') return
    }
  }
  catchUp(startWaitMsMax)
  const finish = (): void => catchUp(stopWaitMsMax)
  process.once('exit', finish)
  onStop(() => {
    process.off('exit', finish)
    finish()
    isRunning = false
    void thread.terminate()
  })
  let dropped = 0
  const write = (entry: AuditEntry, nowMs: number): void => {
    if (Atomics.load(pending, 0) >= pendingMax) {
      if (dropped++ === 0) report(new Error('its disk does not respond'))
      return
    }
    const isBehind = Atomics.add(pending, 0, 1) > 0
    thread.postMessage({ entry: { time: new Date(nowMs).toISOString(), ...entry }, dropped })
    dropped = 0
    if (!isBehind) catchUp(waitMsMax)
  }
  const sync = async (): Promise<boolean> => {
    if (!isRunning || dropped > 0) return false
    const { port1, port2: answer } = new MessageChannel()
    thread.postMessage({ answer }, [answer])
    return new Promise<boolean>((resolve) => {
      const timer = clock.after(syncWaitMsMax, () => resolve(false))
      port1.once('message', (isSynced: boolean) => {
        timer.cancel()
        resolve(isSynced)
      })
    }).finally(() => port1.close())
  }
  let failed = { count: 0, state: '' }
  /** A failure also ends when the file changes, since another worker may write the next entry. */
  const isFailing = async (): Promise<boolean> => {
    if (hasDied || Atomics.load(pending, 0) >= pendingMax) return true
    const count = Atomics.load(failures, 0)
    if (count > 0 && count === failed.count) return failed.state === (await stateOf(path))
    failed = { count, state: count === 0 ? '' : await stateOf(path) }
    return count > 0
  }
  const text = `the audit log ${path} loses entries; make it writable, and the next entry ends this warning`
  const warnings = async (): Promise<Warning[]> => ((await isFailing()) ? [{ kind: 'audit-failing', text }] : [])
  return Object.assign(write, { sync, warnings })
}
