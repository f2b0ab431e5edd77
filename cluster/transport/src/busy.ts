/**
 * Notices that a node's event loop is held by work that will end, so that its peers do not take its silence for a failure.
 * Spec: docs/formats/peer-v1.md
 *
 * Notices are sent from inside that work, on connections that carry nothing else. A TLS socket sends only one write
 * until the event loop turns, so any other traffic could delay a notice.
 */

import type { Clock } from '@orbitkv/runtime'
import type { Link } from './link.ts'

export const busyStream = 'busy'

export interface BusyNotice {
  /** How long the sender may stay busy without a further notice. */
  readonly forMs: number
  /** The sender's lease at the coordinator, which its peers renew while it is busy. */
  readonly lease?: string | undefined
}

export interface BusyPeer extends BusyNotice {
  readonly node: string | undefined
}

export class BusyNotices {
  readonly #clock: Clock
  readonly #subscribers = new Set<Link>()
  /** The last notice from each session. */
  readonly #received = new Map<string, BusyPeer & { readonly untilMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get busyPeers(): BusyPeer[] {
    return [...this.#received].filter(([session]) => this.isBusy(session)).map(([, peer]) => peer)
  }

  isBusy(session: string): boolean {
    const notice = this.#received.get(session)
    return notice !== undefined && this.#clock.monotonic() < notice.untilMs
  }

  /**
   * The first notice covers all remaining work, because it may be the last write that leaves the socket. If a second
   * one can be sent, it replaces the first with the usual short duration.
   */
  send(notice: BusyNotice, remainingMs: number): void {
    for (const link of this.#subscribers) {
      if (link.backlogBytes === 0) link.send({ ...notice, forMs: notice.forMs + remainingMs })
      if (link.backlogBytes === 0) link.send(notice)
    }
  }

  /** Replaces a notice that covered all of the work, so that it cannot hide a later failure. */
  end(notice: BusyNotice): void {
    for (const link of this.#subscribers) link.send(notice)
  }

  addSubscriber(link: Link): void {
    link.stopKeepAlives()
    link.onMessage = () => {}
    this.#subscribers.add(link)
    void link.closed.then(() => this.#subscribers.delete(link))
  }

  /** Takes the notices of a peer until the link closes. */
  async receive(link: Link, session: string, node: string | undefined): Promise<void> {
    link.stopKeepAlives()
    link.onMessage = (message) => {
      const notice = message as BusyNotice
      this.#received.set(session, { ...notice, node, untilMs: this.#clock.monotonic() + notice.forMs })
    }
    await link.closed
    this.#received.delete(session)
  }
}
