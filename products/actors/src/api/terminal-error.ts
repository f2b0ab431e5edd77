/** The error that ends the retries of a message or reminder. */

/**
 * Throw it from a method to make the message or reminder a dead letter without retries. A direct caller sees an
 * ordinary error.
 */
export class TerminalError extends Error {
  override readonly name = 'TerminalError'

  /** Takes the same arguments as `Error`. */
  constructor(message: string, options?: ErrorOptions) {
    super(message, options)
    // The symbol is global, so that the error is recognised across copies of the package.
    Object.defineProperty(this, Symbol.for('orbitkv.terminal'), { value: true })
  }
}
