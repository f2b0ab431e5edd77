/** Planning is synchronous. If it needs something that has not been read, it ends with a miss and is attempted again. */

export class Miss extends Error {
  /** Reads what was missed, so that the next attempt gets further. */
  readonly load: () => Promise<unknown>

  constructor(load: () => Promise<unknown>) {
    super('an object of the backup target has not been read yet')
    this.load = load
  }
}

export async function retryMisses<Result>(attempt: () => Result): Promise<Result> {
  for (;;) {
    try {
      return attempt()
    } catch (error) {
      if (!(error instanceof Miss)) throw error
      await error.load()
    }
  }
}
