/** An operator whose choices do not depend on a seed. */

import { isDeepStrictEqual } from 'node:util'
import { Random } from '@orbitkv/base'

export interface Choices {
  /** Whether each wait and count is the largest possible. Otherwise it is the smallest. */
  readonly waitsLongest?: boolean
  /** What the operator picks where it is offered. Otherwise the first option is taken. */
  readonly picks?: readonly unknown[]
  /** Whether what happens one time in two happens. Nothing rarer does. */
  readonly takesEvenChances?: boolean
}

export class FixedChoices extends Random {
  readonly #choices: Choices

  constructor(choices: Choices) {
    super(1)
    this.#choices = choices
  }

  override below(bound: number): number {
    return this.#choices.waitsLongest === true ? bound - 1 : 0
  }

  override chance(oneIn: number): boolean {
    return oneIn === 2 && this.#choices.takesEvenChances === true
  }

  override pick<Item>(items: readonly Item[]): Item {
    return items.find((item) => this.#choices.picks?.some((wanted) => isDeepStrictEqual(wanted, item))) ?? items[0]
  }
}
