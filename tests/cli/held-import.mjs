// @ts-check
/**
 * Preloaded into an import, so that it cannot finish before a test's signal arrives. The read that finds the end of the
 * file or of the LevelDB directory prints `held` and waits for SIGINT or SIGTERM.
 */

import { ReadStream } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { ClassicLevel } from 'classic-level'

const signalled = new Promise((resolve) => process.once('SIGINT', resolve).once('SIGTERM', resolve))

/**
 * @template Result
 * @param {(...args: never[]) => Promise<Result>} read
 * @param {(result: Result) => boolean} isEnd
 */
function holdingTheEnd(read, isEnd) {
  /** @this {unknown} @param {never[]} args */
  return async function (...args) {
    const result = await read.apply(this, args)
    if (!isEnd(result)) return result
    console.log('held')
    // A signal handler does not keep the process alive.
    const timer = setInterval(() => {}, 1000)
    await signalled
    clearInterval(timer)
    // The command's own handler runs first.
    await setImmediate()
    return result
  }
}

const iterate = ReadStream.prototype[Symbol.asyncIterator]
ReadStream.prototype[Symbol.asyncIterator] = function () {
  const blocks = iterate.call(this)
  return Object.assign(blocks, {
    next: holdingTheEnd(blocks.next.bind(blocks, undefined), ({ done }) => done === true),
  })
}

const { iterator } = ClassicLevel.prototype
Object.assign(ClassicLevel.prototype, {
  /** @param {Parameters<typeof iterator>} args */
  iterator(...args) {
    const opened = iterator.apply(this, args)
    return Object.assign(opened, { nextv: holdingTheEnd(opened.nextv, ({ length }) => length === 0) })
  },
})
