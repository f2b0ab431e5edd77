/**
 * Keeps the order of calls across a change of connection. A connection delivers its calls in order, so a call may be
 * sent once the last unfinished write before it has been sent on the same connection. Reads hold up nothing.
 */

export class CallTurn {
  #previous: CallTurn | undefined
  /** The connection that carries the call now, if any. */
  #connection: object | undefined
  #isOver = false
  #changed: PromiseWithResolvers<void> | undefined

  /** `previous` is the turn of the last write that was made before this call. */
  constructor(previous: CallTurn | undefined) {
    this.#previous = previous
  }

  /** Returns undefined if the call may be sent on this connection, and otherwise a promise of when to ask again. */
  wait(connection: object): Promise<void> | undefined {
    const ahead = this.#ahead()
    if (ahead === undefined || ahead.#connection === connection) return undefined
    ahead.#changed ??= Promise.withResolvers()
    return ahead.#changed.promise
  }

  /** Pass undefined when an attempt has failed. */
  setConnection(connection: object | undefined): void {
    this.#connection = connection
    this.#changed?.resolve()
    this.#changed = undefined
  }

  end(): void {
    this.#isOver = true
    this.#ahead()
    this.setConnection(undefined)
  }

  /** It also unlinks the finished calls, which could otherwise never be collected. */
  #ahead(): CallTurn | undefined {
    for (; this.#previous !== undefined; this.#previous = this.#previous.#previous) {
      if (!this.#previous.#isOver) break
    }
    return this.#previous
  }
}
