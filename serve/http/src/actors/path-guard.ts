/**
 * Lets the application's middleware judge the requests that a WebSocket carries. The first request for each method and path is routed
 * as an HTTP request without a body, and the socket may use that path only if this reaches the handler.
 */

import { httpErrors } from '../errors.ts'

/** Routes a request for a path below the handler, and resolves to whether it has arrived. */
export type Probe = (method: string, path: string) => Promise<boolean>

const pathsMax = 1000

export class PathGuard {
  readonly #probe: Probe
  /** A path that is being probed has a promise. Its requests wait for that in order. */
  readonly #allowed = new Map<string, true | Promise<void>>()

  constructor(probe: Probe) {
    this.#probe = probe
  }

  /** Returns a promise unless the path is known to be allowed. It rejects with `http.forbidden`. */
  check(method: string, path: string): Promise<void> | undefined {
    const name = `${method} ${path}`
    const known = this.#allowed.get(name)
    if (known !== undefined) return known === true ? undefined : known
    if (this.#allowed.size >= pathsMax) this.forget()
    const checked = this.#probe(method, path).then((isAllowed) => {
      if (isAllowed) return void this.#allowed.set(name, true)
      this.#allowed.delete(name)
      throw httpErrors.forbidden({ user: 'default', what: `${path}, which the application's middleware has refused` })
    })
    this.#allowed.set(name, checked)
    return checked
  }

  forget(): void {
    this.#allowed.clear()
  }
}
