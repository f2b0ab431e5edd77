/**
 * A receipt is the stored reply of a call that has an idempotency key. A repeated call gets it instead of running
 * again.
 */

import type { OrbitError } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { deadlineRefusal, type Retention, recordExpiry, toPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import { digest } from '../digest.ts'
import { asTerminal } from '../failure.ts'
import { runMarker } from '../journal-types.ts'
import { type Idempotency, labelOf, type Outcome } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import type { ActorAddress } from '../storage/keys.ts'
import type { Records, RunReceipt } from '../storage/records.ts'
import { awaitsReport } from './children.ts'
import type { Guard, Job } from './job.ts'

function fingerprintOf({ method, args }: Job, caller: string | undefined): string {
  return digest(`${method} ${args}${caller ? ` ${caller}` : ''}`)
}

export class Receipt implements Guard {
  readonly identity: string
  readonly formerIdentity: string | undefined
  readonly fingerprint: string
  readonly retainMs: number
  readonly isOptional: boolean
  readonly round: number
  readonly #records: Records
  readonly #address: ActorAddress
  readonly #key: Buffer
  readonly #job: Job
  readonly #idempotency: Idempotency
  /** Undefined once the call has been admitted. It may then run past its deadline. */
  #unchecked: Retention | undefined

  constructor(records: Records, address: ActorAddress, job: Job, idempotency: Idempotency) {
    const { key, retainMs, deadline, isAutomatic, round = 0, formerKey } = idempotency
    this.#idempotency = idempotency
    this.identity = digest(key)
    this.formerIdentity = formerKey && digest(formerKey)
    this.#records = records
    this.#address = address
    this.#key = address.key(this.identity)
    // Includes the caller, so that nobody gets another caller's recorded reply.
    this.fingerprint = fingerprintOf(job, job.owner)
    this.isOptional = isAutomatic === true
    this.#unchecked = { retainMs, deadline }
    this.retainMs = recordExpiry(this.#unchecked, records.now()) - records.now()
    this.round = round
    this.#job = job
  }

  find(): Outcome | undefined {
    const outcome = this.#outcomeAt(this.#key) ?? this.#refusalOfRepetition()
    if (outcome !== undefined || this.formerIdentity === undefined) return outcome ?? this.#refusal()
    return this.#outcomeAt(this.#address.key(this.formerIdentity))
  }

  #refusal(): Outcome | undefined {
    const refusal = this.#unchecked && deadlineRefusal(this.#unchecked, this.#records.now())
    // The receipt may only be missing from memory.
    Loads.throwIfMissed()
    if (refusal !== undefined) return { error: toPlainError(refusal) }
    this.#unchecked = undefined
    return undefined
  }

  recordResult(batch: Batch, result: string, isRead = false): void {
    if (this.#idempotency.isOnlyForRun) return
    const readIn = isRead && this.#job.origin !== undefined ? this.round : undefined
    batch.put('receipts', this.#key, { fingerprint: this.fingerprint, readIn }, result, this.retainMs)
  }

  /** The receipt does not expire while the run lasts. */
  recordRun(batch: Batch, run: string): RunReceipt {
    const { identity, fingerprint, retainMs } = this
    batch.put('receipts', this.#key, { fingerprint, run })
    return {
      identity,
      fingerprint,
      retainMs,
      owner: this.#job.owner,
      parent: this.#job.origin?.parent,
      isNested: (this.#job.origin && !this.#job.origin.parent) || undefined,
      round: this.round,
    }
  }

  /**
   * Records the failure, so that a delayed duplicate cannot succeed after the caller saw the call fail. A nested call's
   * failure is not recorded, so that its caller can retry it.
   */
  recordFailure(batch: Batch, error: OrbitError): void {
    if (this.#job.origin !== undefined) return
    batch.put('receipts', this.#key, { fingerprint: this.fingerprint, error: toPlainError(error) }, '', this.retainMs)
  }

  /** Refuses the call of a step if an earlier attempt has made it with other arguments, and that has written. See step-calls.ts. */
  #refusalOfRepetition(): Outcome | undefined {
    const hasWritten = (start: string): boolean => {
      const range = { gte: this.#address.key(start), lt: this.#address.key(`${start}~`) }
      return [...this.#records.range('receipts', range)].some(({ header }) => header.readIn === undefined)
    }
    if (!this.#idempotency.replaces?.some(hasWritten)) return undefined
    const call = `a call of ${this.#job.method} of ${labelOf(this.#address)}`
    const error = asTerminal(actorErrors.call_in_doubt({ actor: labelOf(this.#address), run: '', call }))
    error.message = `an earlier attempt of the step made ${call} with other arguments, so this one was not run; compute the arguments before the step`
    return { error: toPlainError(error) }
  }

  #outcomeAt(key: Buffer): Outcome | undefined {
    const stored = this.#records.get('receipts', key)
    if (stored === undefined || (stored.header.readIn ?? Infinity) < this.round) return undefined
    const { fingerprint, error, run } = stored.header
    // A receipt from before an upgrade, or from before the type had `callerId`, names the whole caller.
    const isSame = fingerprint === this.fingerprint || fingerprint === fingerprintOf(this.#job, this.#job.caller)
    const parent = this.#job.origin?.parent
    if (isSame && parent && awaitsReport(this.#records, this.#address, parent))
      return { result: runMarker + (run ?? '') }
    if (isSame) return error === undefined ? { result: run === undefined ? stored.text : runMarker + run } : { error }
    return { error: toPlainError(actorErrors.idempotency_mismatch({ actor: labelOf(this.#address) })) }
  }
}
