/**
 * The backups and verifications that clients request from a running server. Such a job can outlast any client timeout, so
 * it is started and polled:
 *
 *   ORBIT.BACKUP START [FULL] | STATUS    ORBIT.VERIFY START | STATUS
 *
 * All reply with a `JobStatus` as JSON. The state belongs to one worker, so a client polls on the same connection.
 */

import { messageOf } from '@orbitkv/base'
import type { VerifyReport } from '@orbitkv/engine'
import type { BackupTarget, RequestedKind, StoreBackup } from '@orbitkv/restore'

export interface BackupResult {
  readonly path: string
  readonly target: string
  readonly stores: readonly StoreBackup[]
}

export interface VerifyResult {
  readonly path: string
  /** One report for each store. */
  readonly reports: readonly VerifyReport[]
}

export type JobStatus<Result> =
  | { readonly state: 'idle' | 'running' }
  | { readonly state: 'done'; readonly result: Result }
  | { readonly state: 'failed'; readonly message: string }

/** A command takes the arguments after its name. The message of an error that it throws is for the client. */
export class Jobs {
  /** components/backup.ts sets it, so it is undefined if backups are off. */
  backUp: ((kind: RequestedKind) => Promise<BackupResult>) | undefined
  /** Likewise. It gives the target of the backups, and the id under which this store or cluster writes there. */
  backupTarget: (() => Promise<{ target: BackupTarget; id: string }>) | undefined
  /** components/verify.ts sets it. */
  verify: (() => Promise<VerifyResult>) | undefined
  readonly #statuses: Record<'backup' | 'verify', JobStatus<unknown>> = {
    backup: { state: 'idle' },
    verify: { state: 'idle' },
  }

  backupCommand(args: readonly string[]): string {
    const { backUp } = this
    const action = args.join(' ').toUpperCase()
    if (action === 'START' || action === 'START FULL') {
      if (backUp === undefined) throw new Error('backups are off; the server needs backup.target and a data directory')
      if (this.#statuses.backup.state === 'running') throw new Error('a requested backup is already running')
      void this.#run('backup', () => backUp(action === 'START' ? 'incremental' : 'full'))
    } else if (action !== 'STATUS') throw new Error('expected START, START FULL or STATUS')
    return JSON.stringify(this.#statuses.backup)
  }

  /** START does nothing while a verification runs. */
  verifyCommand(args: readonly string[]): string {
    const action = args.join(' ').toUpperCase()
    if (action !== 'START' && action !== 'STATUS') throw new Error('expected START or STATUS')
    if (action === 'START' && this.#statuses.verify.state !== 'running') void this.#run('verify', this.verify!)
    return JSON.stringify(this.#statuses.verify)
  }

  async #run(job: 'backup' | 'verify', run: () => Promise<unknown>): Promise<void> {
    this.#statuses[job] = { state: 'running' }
    try {
      this.#statuses[job] = { state: 'done', result: await run() }
    } catch (error) {
      this.#statuses[job] = { state: 'failed', message: messageOf(error) }
    }
  }
}

/** Creates the jobs of a worker. Components get them with `worker.shared(jobs)`. */
export function jobs(): Jobs {
  return new Jobs()
}
