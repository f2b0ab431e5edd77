/**
 * Sends calls to shards and follows leader changes until the call's deadline.
 *
 * Invariant: a call that may have run is sent again only if it is idempotent.
 */

import { hasCode } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import type { Acknowledgement, Call, Consistency, Locator, Reply } from './call.ts'
import { routingErrors } from './errors.ts'
import type { SlotMap } from './slot-map.ts'

export interface CallOptions {
  /** Default: `strong`. Writes must be strong. */
  readonly consistency?: Consistency | undefined
  readonly minRevision?: number | undefined
  /** Default: `quorum`. */
  readonly acknowledgement?: Acknowledgement | undefined
  /** Covers all attempts. Default: 10 s, which outlasts a failover. */
  readonly timeoutMs?: number | undefined
  /** Whether running the call twice is harmless. Default: only for calls that are not strong. */
  readonly idempotent?: boolean | undefined
}

const timeoutMsDefault = 10_000
const backoffMsMin = 5
const backoffMsMax = 100

interface Progress {
  attemptsInDoubt: number
  isExpired: boolean
}

export class Router {
  /** Replaced when the node joins a cluster. */
  locator: Locator
  readonly #clock: Clock

  constructor(locator: Locator, clock: Clock) {
    this.locator = locator
    this.#clock = clock
  }

  get slots(): SlotMap {
    return this.locator.slots
  }

  /** Fails with the service's error, `routing.unavailable`, `routing.timeout` or `routing.outcome_unknown`. */
  call<Value>(shard: number, service: string, request: unknown, options: CallOptions = {}): Promise<Reply<Value>> {
    const { consistency = 'strong', minRevision = 0, acknowledgement = 'quorum' } = options
    const { timeoutMs = timeoutMsDefault, idempotent = consistency !== 'strong' } = options
    const call: Call = { shard, service, request, consistency, minRevision, acknowledgement }
    const progress: Progress = { attemptsInDoubt: 0, isExpired: false }
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(timeoutMs, () => {
        progress.isExpired = true
        const mayHaveRun = progress.attemptsInDoubt > 0
        reject(mayHaveRun ? routingErrors.timeout({ shard, timeoutMs }) : routingErrors.unavailable({ shard }))
      })
      this.#send(call, idempotent, progress).then(
        (reply) => {
          timer.cancel()
          resolve(reply as Reply<Value>)
        },
        (error: unknown) => {
          timer.cancel()
          reject(error)
        },
      )
    })
  }

  async #send(call: Call, idempotent: boolean, progress: Progress): Promise<Reply | undefined> {
    for (let attempt = 0; !progress.isExpired; attempt++) {
      // A read that a replica refused goes straight to the leader; without a leader, replicas are tried again.
      const replica = call.consistency !== 'strong' && attempt % 2 === 0 ? 'any' : 'leader'
      const endpoint = this.locator.locate(call.shard, replica)
      if (endpoint !== undefined) {
        progress.attemptsInDoubt++
        try {
          return await endpoint.call(call)
        } catch (error) {
          if (wasNotRun(error)) progress.attemptsInDoubt--
          else if (!idempotent || !hasCode(error, 'routing.outcome_unknown')) throw error
        }
      }
      if (replica === 'leader') await this.#clock.sleep(Math.min(backoffMsMin * 2 ** attempt, backoffMsMax))
    }
    return undefined
  }
}

function wasNotRun(error: unknown): boolean {
  return hasCode(error, 'routing.not_leader') || hasCode(error, 'routing.disconnected')
}
