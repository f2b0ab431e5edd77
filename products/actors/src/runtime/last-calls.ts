/** The latest nested calls of a run's method and of each of its steps. If that code fails, their replies are the likely cause. */

const keysMax = 1000

export class LastCalls {
  readonly #byPlace = new Map<string, { readonly keys: string[]; isAnswered: boolean }>()

  get keys(): string[] {
    return [...this.#byPlace.values()].flatMap(({ keys }) => keys).slice(-keysMax)
  }

  /** Calls that are made before any of them has a reply count as one. */
  onCall(place: string, key: string): void {
    const last = this.#byPlace.get(place)
    if (last?.isAnswered === false) last.keys.push(key)
    else this.#byPlace.set(place, { keys: [key], isAnswered: false })
  }

  onReply(place: string): void {
    const last = this.#byPlace.get(place)
    if (last !== undefined) last.isAnswered = true
  }
}
