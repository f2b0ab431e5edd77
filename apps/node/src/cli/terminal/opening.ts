/** Draws the progress of each store that a command takes long to open. */

import { second } from '@orbitkv/base'
import { type Clock, onOpening } from '@orbitkv/runtime'
import { escapeText } from '../../text.ts'
import { Progress, type ProgressSurface } from './progress.ts'

/** A phase that ends sooner is not shown. */
const shownAfterMs = 1 * second

/** Returns a function that ends the display. Only a terminal gets one, since scripts may take other output for an error. */
export function showOpening(surface: ProgressSurface, clock: Clock): () => void {
  let current: { readonly progress: Progress; readonly startMs: number; isShown: boolean } | undefined
  const finish = (): void => {
    if (current?.isShown === true) current.progress.finish()
    current = undefined
  }
  const unsubscribe = onOpening(({ path, phase, bytesDone, bytesTotal: total }) => {
    if (bytesDone === 0 && surface.isTerminal) {
      finish()
      // The line has no room for a long path beside the estimate.
      const label = `${phase} of ${escapeText(path.split(/[/\\]/).at(-1) ?? path)}`
      const progress = new Progress({ surface, clock, label, unit: 'MB', total })
      current = { progress, startMs: clock.monotonic(), isShown: false }
    }
    if (current === undefined) return
    current.isShown ||= clock.monotonic() - current.startMs >= shownAfterMs
    if (current.isShown) current.progress.update(Math.round(bytesDone / 1e6), bytesDone)
    if (bytesDone >= total) finish()
  })
  return () => {
    unsubscribe()
    finish()
  }
}
