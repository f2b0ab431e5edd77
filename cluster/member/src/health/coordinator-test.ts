/**
 * Finds a coordinator that renews leases but refuses writes, as etcd does once it exceeds its space quota.
 *
 * The test is a swap whose comparison always fails. etcd checks its quota and commits it like any other, but stores no
 * revision for it, so the test neither fills etcd nor wakes its watchers.
 */

import { messageOf, type OrbitError } from '@orbitkv/base'
import type { Coordinator } from '@orbitkv/coordination'
import type { Finding } from './problems.ts'

const renewalsPerTest = 5
const failuresMin = 3

export class CoordinatorTest {
  readonly #coordinator: Coordinator
  #renewals = 0
  #failures = 0
  #reason = ''
  #isRunning = false

  constructor(coordinator: Coordinator) {
    this.#coordinator = coordinator
  }

  get finding(): Finding | undefined {
    if (this.#failures < failuresMin) return undefined
    const text = `the coordinator refuses its writes, so no leader can be elected: ${this.#reason}`
    return { kind: 'coordinator-read-only', text, standing: 'sound' }
  }

  /** Call after each renewal that reached the coordinator. It never fails. */
  async run(): Promise<void> {
    if (this.#isRunning || (++this.#renewals % renewalsPerTest !== 0 && this.#failures === 0)) return
    this.#isRunning = true
    try {
      await this.#coordinator.swap({ key: 'test/write', expected: 'never stored', value: '{}' })
      this.#failures = 0
    } catch (error) {
      this.#failures++
      this.#reason = String((error as OrbitError).details?.reason ?? messageOf(error))
    } finally {
      this.#isRunning = false
    }
  }
}
