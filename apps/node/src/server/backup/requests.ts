/**
 * Backups that clients request from a running server. A backup can outlast any client timeout, so it is started and
 * polled:
 *
 * ORBIT.BACKUP START [FULL]    ORBIT.BACKUP STATUS
 *
 * Both reply with a `BackupStatus` as JSON. The state belongs to one worker, so a client polls on the same connection.
 */

import { messageOf } from '@orbitkv/base'
import type { RequestedKind, StoreBackup } from '@orbitkv/restore'

export interface BackupResult {
  readonly path: string
  readonly target: string
  readonly stores: readonly StoreBackup[]
}

export type BackupStatus =
  | { readonly state: 'idle' | 'running' }
  | { readonly state: 'done'; readonly result: BackupResult }
  | { readonly state: 'failed'; readonly message: string }

export class BackupRequests {
  /** Performs a backup. components/backup.ts sets it, so it is undefined if backups are off. */
  run: ((kind: RequestedKind) => Promise<BackupResult>) | undefined
  #status: BackupStatus = { state: 'idle' }

  /** Runs ORBIT.BACKUP with the arguments after the command name. The message of a thrown error is for the client. */
  command(args: readonly string[]): string {
    const action = args.join(' ').toUpperCase()
    if (action === 'START' || action === 'START FULL') this.#start(action === 'START' ? 'incremental' : 'full')
    else if (action !== 'STATUS') throw new Error('expected START, START FULL or STATUS')
    return JSON.stringify(this.#status)
  }

  #start(kind: RequestedKind): void {
    if (this.run === undefined) throw new Error('backups are off; the server needs backup.target and a data directory')
    if (this.#status.state === 'running') throw new Error('a requested backup is already running')
    this.#status = { state: 'running' }
    this.run(kind).then(
      (result) => {
        this.#status = { state: 'done', result }
      },
      (error: unknown) => {
        this.#status = { state: 'failed', message: messageOf(error) }
      },
    )
  }
}

/** Creates the request state of a worker. Components get it with `worker.shared(backupRequests)`. */
export function backupRequests(): BackupRequests {
  return new BackupRequests()
}
