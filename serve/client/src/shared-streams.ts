/**
 * Lets the watches and subscriptions of an HTTP channel share one request, because a browser has only six connections to
 * an origin. A request cannot be changed, so a *carrier* is replaced by one in which each member resumes after its last event.
 *
 * Invariants: new members start on a carrier of their own, and none moves while it opens, so one that is slow or refused
 * disturbs no other. A member that is not read leaves for a plain request, so it delays no other.
 */

import { hasCode } from '@orbitkv/base'
import { portableClock as clock, type Timer } from '@orbitkv/runtime/portable'
import { sharedStreamsMax, sharedStreamsPath } from '@orbitkv/wire'
import type { Request, StreamEvent } from './channel.ts'
import { clientErrors, ServerError } from './errors.ts'
import { mergeDelayMs, unreadCharsMax } from './limits.ts'

type Events = AsyncGenerator<StreamEvent>

interface Member {
  /** Its headers resume after the last event that was added to `ready`. */
  readonly request: Request & { readonly headers: Record<string, string> }
  readonly signal: AbortSignal
  readonly ready: StreamEvent[]
  /** The events since the last id, which another carrier would send again. */
  readonly held: StreamEvent[]
  unreadChars: number
  state: 'opening' | 'open' | 'moving' | 'left'
  /** Once it has left: the rest of its events, or its failure. */
  rest?: () => Events
  wake?: () => void
}

const outputFrom = 'orbit-output-from'

export class SharedStreams {
  readonly #open: (request: Request, signal: AbortSignal) => Events
  readonly #carriers = new Map<Member[], AbortController>()
  readonly #newcomers: Member[] = []
  #mergeTimer: Timer | undefined
  /** A server may lack the route, and a proxy or middleware may not pass it. */
  #isRefused = false

  readonly #path: string

  constructor(open: (request: Request, signal: AbortSignal) => Events, path: string = sharedStreamsPath) {
    this.#path = path
    this.#open = open
  }

  /** Whether the request can share: its stream starts with its position, and resumes exactly. */
  takes({ method, url }: Request): boolean {
    return !this.#isRefused && method !== 'POST' && /^\/v1\/(watch|actors)[!-~]*$/.test(url)
  }

  async *stream(given: Request, signal: AbortSignal): Events {
    const request = { ...given, headers: { ...given.headers } }
    const member: Member = { request, signal, ready: [], held: [], unreadChars: 0, state: 'opening' }
    const leave = (): void => this.#remove(member)
    signal.throwIfAborted()
    signal.addEventListener('abort', leave)
    if (this.#newcomers.push(member) === 1) void clock.sleep(0).then(() => this.#start(this.#newcomers.splice(0)))
    try {
      while (member.ready.length > 0 || member.state !== 'left') {
        if (member.ready.length === 0) await new Promise<void>((resolve) => (member.wake = resolve))
        for (const event of member.ready.splice(0)) {
          member.unreadChars -= charsOf(event)
          yield event
        }
      }
      yield* member.rest?.() ?? []
    } finally {
      signal.removeEventListener('abort', leave)
      leave()
    }
  }

  #start(members: Member[]): void {
    const present = members.filter((member) => !hasLeft(member))
    while (present.length > 0) void this.#carry(present.splice(0, sharedStreamsMax))
  }

  async #carry(members: Member[]): Promise<void> {
    const lifetime = new AbortController()
    const isPlain = members.length === 1
    const requests = members.map(({ request }) => [request.method, request.url, request.headers])
    const shared = { method: 'POST', url: this.#path, headers: {}, body: JSON.stringify({ requests }) }
    let hasEvents = false
    this.#carriers.set(members, lifetime)
    try {
      for await (const event of this.#open(isPlain ? members[0].request : shared, lifetime.signal)) {
        lifetime.signal.throwIfAborted()
        hasEvents = true
        // A handler ends a request that has to pass its login again. Members that nobody reads would not reconnect.
        if (event.event === 'error' && event.data.includes('"the connection is closed"')) return this.#move([members])
        if (event.event === 'part') {
          const [index, part] = JSON.parse(event.data)
          this.#receive(members[index], part)
        } else for (const member of members) this.#receive(member, event)
      }
      // A reply without events is some page of the application, such as its login.
      throw hasEvents || isPlain ? new Error('the stream ended') : clientErrors.bad_reply({ status: 200 })
    } catch (error) {
      if (lifetime.signal.aborted) return
      const isRefused = !isPlain && isRouteRefused(error)
      const fail = (): never => {
        throw error
      }
      this.#isRefused ||= isRefused
      for (const member of members) {
        if (isRefused) this.#separate(member)
        else this.#remove(member, member.state === 'moving' ? undefined : fail)
      }
    }
  }

  #receive(member: Member, event: StreamEvent | undefined): void {
    const { request, state, ready, held } = member
    const isError = event?.event === 'error'
    // The credentials of a moved member may have expired. Its subscription reconnects with new ones.
    if (event === undefined || state === 'left' || (isError && state === 'moving')) {
      this.#remove(member)
      return
    }
    if (state !== 'open') this.#scheduleMerge()
    member.state = 'open'
    member.unreadChars += charsOf(event)
    held.push(event)
    if (event.id !== undefined || isError) {
      const mark = outputFrom in request.headers && event.event !== 'event' ? JSON.parse(event.data).mark : undefined
      if (mark !== undefined) request.headers[outputFrom] = encodeURIComponent(mark)
      if (event.id !== undefined) request.headers['last-event-id'] = event.id
      for (const whole of held.splice(0)) ready.push(whole)
      member.wake?.()
    }
    if (isError) this.#remove(member)
    else if (member.unreadChars > unreadCharsMax) this.#separate(member)
  }

  /** Opens the member's own request at once, since an actor's connection lasts only while it has one. */
  #separate(member: Member): void {
    if (hasLeft(member)) return
    const events = this.#open(member.request, member.signal)
    const opened = events.next()
    // As in `#receive`, a moved member that is refused reconnects with new credentials.
    const first = member.state === 'moving' ? opened.catch(() => events.return(undefined)) : opened
    // If this fails too, the route was not the reason, and a login or a repair lets them share again.
    opened.catch(() => (this.#isRefused = false))
    this.#remove(member, async function* () {
      const { done, value } = await first
      if (!done) yield value
      yield* events
    })
  }

  #remove(member: Member, rest?: () => Events): void {
    if (hasLeft(member)) return
    member.state = 'left'
    if (rest !== undefined) member.rest = rest
    member.wake?.()
    for (const members of this.#carriers.keys()) if (members.every(hasLeft)) this.#close(members)
    this.#scheduleMerge()
  }

  #scheduleMerge(): void {
    this.#mergeTimer ??= clock.after(mergeDelayMs, () => {
      const carriers = [...this.#carriers.keys()].filter(isMergeable)
      this.#mergeTimer = undefined
      if (carriers.length > 1 || carriers.flat().some(hasLeft)) this.#move(carriers)
    })
  }

  #move(carriers: Member[][]): void {
    const members = carriers.flat()
    for (const carrier of carriers) this.#close(carrier)
    for (const member of members) {
      if (!hasLeft(member)) member.state = 'moving'
      for (const event of member.held.splice(0)) member.unreadChars -= charsOf(event)
    }
    this.#start(members)
  }

  #close(members: Member[]): void {
    this.#carriers.get(members)?.abort()
    this.#carriers.delete(members)
  }
}

function hasLeft({ state }: Member): boolean {
  return state === 'left'
}

function isMergeable(members: Member[]): boolean {
  const present = members.filter((member) => !hasLeft(member))
  return present.length < sharedStreamsMax && present.every(({ state }) => state === 'open')
}

/** Middleware may refuse an unknown path with any reply. */
function isRouteRefused(error: unknown): boolean {
  const { status = 400 } = Object(error)
  return hasCode(error, 'client.bad_reply') || (error instanceof ServerError && status < 500 && status !== 429)
}

/** Includes an estimate for the object itself. */
function charsOf({ data }: StreamEvent): number {
  return data.length + 32
}
