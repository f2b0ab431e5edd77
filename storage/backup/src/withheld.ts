/** Collects the objects that a restore has done without because the service withheld them. */

import type { Unreadable } from './manifest.ts'

export class WithheldObjects {
  /** By the error's message, which names the object and its target. */
  readonly #messages = new Set<string>()

  /** Pass it to a repository as `onWithheld`. */
  readonly add = ({ error }: Unreadable): void => {
    this.#messages.add(error.message)
  }

  /** One warning for all of them, or none. */
  get warnings(): string[] {
    const [first] = this.#messages
    if (first === undefined) return []
    const { size } = this.#messages
    const objects = size === 1 ? 'one object' : `${size} objects`
    return [
      `the restore did without ${objects} that it could not read, so it has not checked whether other backups have writes that this state lacks: ${first}`,
    ]
  }
}
