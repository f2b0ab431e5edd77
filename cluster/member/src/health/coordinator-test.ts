/**
 * Finds out whether this node could hold an election. The coordinator may be out of its reach, refuse its credentials, or
 * renew leases but refuse writes, as etcd does once it exceeds its space quota.
 *
 * The test write never matches, so it neither fills etcd nor wakes its watchers.
 */

import { hasCode, messageOf, type OrbitError } from '@orbitkv/base'
import { type Coordinator, testSwap } from '@orbitkv/coordination'
import type { Finding } from './problems.ts'

const renewalsPerTest = 5
const failuresMin = 3

export class CoordinatorTest {
  readonly #coordinator: Coordinator
  #renewals = 0
  #failures = 0
  #failedRenewals = 0
  /** The last failure since a test write succeeded. */
  #error: unknown
  #isRunning = false

  constructor(coordinator: Coordinator) {
    this.#coordinator = coordinator
  }

  get finding(): Finding | undefined {
    if (hasCode(this.#error, 'coordinator.denied'))
      return noCoordinator(`${messageOf(this.#error)}, and restart the node`)
    if (this.#failedRenewals >= failuresMin)
      return noCoordinator(`${messageOf(this.#error)}; check etcd, cluster.coordinator and its certificates`)
    if (this.#failures < failuresMin) return undefined
    const reason = (this.#error as OrbitError).details?.reason ?? messageOf(this.#error)
    const text = `the coordinator refuses its writes, so no leader can be elected: ${reason}`
    return { kind: 'coordinator-read-only', text, standing: 'sound' }
  }

  noteFailedRenewal(error: unknown): void {
    if (!hasCode(error, 'coordinator.denied') && !hasCode(error, 'coordinator.unavailable')) return
    this.#failedRenewals++
    this.#error = error
  }

  /** Call after each renewal that reached the coordinator. It never fails. */
  async run(): Promise<void> {
    this.#failedRenewals = 0
    const isInDoubt = this.#failures > 0 || hasCode(this.#error, 'coordinator.denied')
    if (this.#isRunning || (++this.#renewals % renewalsPerTest !== 0 && !isInDoubt)) return
    this.#isRunning = true
    try {
      await this.#coordinator.swap(testSwap)
      this.#failures = 0
      this.#error = undefined
    } catch (error) {
      this.#failures++
      this.#error = error
    } finally {
      this.#isRunning = false
    }
  }
}

function noCoordinator(cause: string): Finding {
  return { kind: 'no-coordinator', text: `it cannot hold an election: ${cause}`, standing: 'sound' }
}
