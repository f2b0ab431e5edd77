/**
 * The promise of a step, sleep, wait or nested call. It knows whether the method still awaits it, so that a wait which has lost a
 * race takes no signal, and a run leaves memory only while it waits for an entry.
 *
 * The language defines what this relies on. `await` and the combinators read a promise's `constructor`. `Promise.race` then passes
 * the same two built-in functions to the `then` of all its members, and `Promise.any` the same first one. Any other use counts as
 * awaiting.
 */

type Handler<From, To> = ((value: From) => To | PromiseLike<To>) | null | undefined

/** `combinator` is the first function that a combinator has passed to `then`. */
type OnUse = (combinator?: object) => void

interface Listener {
  readonly onValue: unknown
  readonly onError: unknown
  readonly next: WatchedPromise<unknown>
}

/** By the first function that a combinator has passed: true once it was called, or the second function once that was. */
const decided = new WeakMap<object, unknown>()

export class WatchedPromise<Value> extends Promise<Value> {
  readonly #onUse: OnUse
  readonly #listeners: Listener[] = []
  #reads = 0

  static {
    Object.defineProperty(WatchedPromise.prototype, 'constructor', {
      get(this: object) {
        if (#reads in this) {
          this.#reads++
          this.#onUse()
        }
        return Promise
      },
    })
  }

  constructor(source: Promise<Value>, onUse: OnUse) {
    super((resolve, reject) => source.then(resolve, reject))
    this.#onUse = onUse
  }

  get isUsed(): boolean {
    return this.#reads > 0 || this.#listeners.length > 0
  }

  get isAwaited(): boolean {
    if (this.#listeners.length === 0) return this.#reads > 0
    const open = this.#listeners.filter((listener) => !hasLost(listener))
    const lostCount = this.#listeners.length - open.length
    return this.#reads > lostCount || open.some(({ next }) => !next.isUsed || next.isAwaited)
  }

  /** Keeps a rejection from ending the process before the method awaits it. */
  handled(): this {
    this.#reads--
    super.then(undefined, () => {})
    return this
  }

  // biome-ignore lint/suspicious/noThenProperty: this class is a promise.
  override then<A = Value, B = never>(onValue?: Handler<Value, A>, onError?: Handler<unknown, B>): Promise<A | B> {
    // Each call of the inherited method reads `constructor` too.
    if (onValue?.name === '' && String(onValue).endsWith('{ [native code] }')) {
      this.#onUse(onValue)
      this.#reads--
      super.then(
        () => decided.set(onValue, true),
        () => decided.set(onValue, decided.get(onValue) ?? onError),
      )
    }
    this.#reads--
    const next = new WatchedPromise(super.then(onValue, onError), this.#onUse)
    this.#listeners.push({ onValue, onError, next })
    return next
  }
}

export function isDecided(combinator: object): boolean {
  return decided.has(combinator)
}

function hasLost({ onValue, onError }: Listener): boolean {
  const decision = decided.get(onValue as object)
  return decision !== undefined && (decision === true || decision === onError)
}
