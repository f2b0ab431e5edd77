/**
 * Progress on standard error. A terminal gets one redrawn line with a bar, percentage, rate and remaining time. Other
 * outputs get a plain line every few seconds. It is drawn only on `update`, so it needs no timer and stalls visibly
 * when the command does.
 */

import { formatBytes, formatDuration, second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import type { Styles } from '../../styles.ts'
import { thousands } from '../../text.ts'

const redrawAfterMs = 100
const plainAfterMs = 5 * second
const barCells = 24

export interface ProgressSurface {
  readonly isTerminal: boolean
  readonly styles: Styles
  readonly columns: number
  write(text: string): void
}

export interface ProgressOptions {
  readonly surface: ProgressSurface
  readonly clock: Clock
  /** For example, `importing orders.csv`. */
  readonly label: string
  /** What is counted, for example `records`. */
  readonly unit: string
  /** The total work, in the unit of `done`; undefined if unknown. */
  readonly total: number | undefined
  /** The work done by earlier runs. */
  readonly doneBefore?: number
  readonly countBefore?: number
}

export class Progress {
  readonly #options: ProgressOptions
  readonly #startedAt: number
  #drawnAt: number
  #drawn = false
  #count: number
  #done: number

  constructor(options: ProgressOptions) {
    this.#options = options
    this.#startedAt = options.clock.monotonic()
    this.#drawnAt = options.surface.isTerminal ? Number.NEGATIVE_INFINITY : this.#startedAt
    this.#count = options.countBefore ?? 0
    this.#done = options.doneBefore ?? 0
  }

  /**
   * Records progress, and redraws if it is time to. `count` is the number of items so far, in `unit`. `done` is the
   * progress towards `total`; without a total, it is the number of bytes so far, or 0 if unknown.
   */
  update(count: number, done: number): void {
    this.#count = count
    this.#done = done
    const now = this.#options.clock.monotonic()
    const { surface } = this.#options
    if (now - this.#drawnAt < (surface.isTerminal ? redrawAfterMs : plainAfterMs)) return
    this.#drawnAt = now
    this.#draw(now)
  }

  /** Draws the final state. On a terminal the line remains visible. */
  finish(): void {
    const { surface, clock } = this.#options
    if (surface.isTerminal) {
      this.#draw(clock.monotonic())
      surface.write('\n')
    } else if (this.#drawn) {
      this.#draw(clock.monotonic())
    }
  }

  #draw(now: number): void {
    this.#drawn = true
    const { surface } = this.#options
    const line = this.line(now)
    if (surface.isTerminal) surface.write(`\r${line}\u001b[K`)
    else surface.write(`${line}\n`)
  }

  /** The line as it is shown at `now`. */
  line(now: number): string {
    const { surface, label, unit, total, doneBefore = 0, countBefore = 0 } = this.#options
    const elapsedMs = Math.max(now - this.#startedAt, 1)
    const rate = ((this.#count - countBefore) * second) / elapsedMs
    const parts: string[] = []
    const tail = [`${thousands(this.#count)} ${unit}`, `${thousands(rate)}/s`]
    if (total !== undefined && total > 0) {
      const share = Math.min(this.#done / total, 1)
      const doneNow = this.#done - doneBefore
      const leftMs = doneNow > 0 ? ((total - this.#done) * elapsedMs) / doneNow : undefined
      const percent = `${Math.floor(share * 100)}%`.padStart(4)
      if (surface.isTerminal) parts.push(bar(share, surface.styles))
      parts.push(percent)
      if (share >= 1) tail.push(`in ${formatDuration(elapsedMs)}`)
      else if (leftMs !== undefined) tail.push(`${formatDuration(leftMs)} left`)
    } else if (this.#done > 0) {
      tail.push(formatBytes(this.#done))
    }
    const text = [label, ...parts, tail.join(', ')].join('  ')
    // A line that wraps cannot be redrawn in place. Drop the bar, then truncate.
    if (!surface.isTerminal || visibleChars(text) < surface.columns) return text
    return [label, ...parts.slice(1), tail.join(', ')].join('  ').slice(0, surface.columns - 1)
  }
}

/** A progress display for bytes. It draws nothing if the total is zero. */
export function byteProgress(
  { progress: surface, clock }: { readonly progress: ProgressSurface; readonly clock: Clock },
  label: string,
): { update(done: number, total: number): void; finish(): void } {
  let progress: Progress | undefined
  return {
    update(done, total) {
      if (total === 0) return
      progress ??= new Progress({ surface, clock, label, unit: 'bytes', total })
      progress.update(done, done)
    },
    finish: () => progress?.finish(),
  }
}

function bar(share: number, styles: Styles): string {
  const full = Math.floor(share * barCells)
  const head = full < barCells ? '>' : ''
  const rest = barCells - full - head.length
  return `[${styles.good('='.repeat(full) + head)}${' '.repeat(rest)}]`
}

function visibleChars(text: string): number {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: this strips colour codes
  return text.replace(/\u001b\[\d+m/g, '').length
}
