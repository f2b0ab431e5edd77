/**
 * Verifications that clients request from a running server. A verification can outlast any client timeout, so it is
 * started and polled:
 *
 * ORBIT.VERIFY START    ORBIT.VERIFY STATUS
 *
 * Both reply with a `VerifyStatus` as JSON. The state belongs to one worker, so a client polls on the same connection.
 */

import { messageOf } from '@orbitkv/base'
import type { VerifyReport } from '@orbitkv/engine'

export interface VerifyResult {
  readonly path: string
  /** One report for each store. */
  readonly reports: readonly VerifyReport[]
}

export type VerifyStatus =
  | { readonly state: 'idle' | 'running' }
  | { readonly state: 'done'; readonly result: VerifyResult }
  | { readonly state: 'failed'; readonly message: string }

export class VerifyRequests {
  /** Performs a verification. components/verify.ts sets it. */
  run: (() => Promise<VerifyResult>) | undefined
  #status: VerifyStatus = { state: 'idle' }

  /** Runs ORBIT.VERIFY with the arguments after the command name. START does nothing while a verification runs. */
  command(args: readonly string[]): string {
    const action = args.join(' ').toUpperCase()
    if (action !== 'START' && action !== 'STATUS') throw new Error('expected START or STATUS')
    if (action === 'START' && this.#status.state !== 'running') void this.#verify()
    return JSON.stringify(this.#status)
  }

  async #verify(): Promise<void> {
    this.#status = { state: 'running' }
    try {
      this.#status = { state: 'done', result: await this.run!() }
    } catch (error) {
      this.#status = { state: 'failed', message: messageOf(error) }
    }
  }
}

/** Creates the request state of a worker. Components get it with `worker.shared(verifyRequests)`. */
export function verifyRequests(): VerifyRequests {
  return new VerifyRequests()
}
