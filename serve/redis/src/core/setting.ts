/** One setting by the name that Redis has for it, and the kinds that there are many of. settings.ts has them all. */

export interface Setting {
  get(): string | number
  /** CONFIG GET tells of it only by its whole name. */
  readonly isHidden?: boolean
  /**
   * Reads a new value; returns what puts it into force, or text on what is wrong with it. Absent: given at the start. `together` has
   * all values of one CONFIG SET, for settings that hold only together.
   */
  readonly change?: (value: string, together: ReadonlyMap<string, string>) => (() => void) | string
}

/** A setting that is a whole number. */
export function integer(
  min: number,
  max: number,
  set: (value: number) => void,
): (value: string) => (() => void) | string {
  return (text) => {
    const value = /^-?\d{1,19}$/.test(text) ? Number(text) : Number.NaN
    if (Number.isNaN(value)) return "argument couldn't be parsed into an integer"
    if (value < min || value > max) return `argument must be between ${min} and ${max} inclusive`
    return () => set(value)
  }
}

export const immutable = "can't set immutable config"

/** A setting that is given at the start. Tools set some to be safe: where they are as wanted there is nothing to do. */
export function fixed(get: () => string | number): Setting {
  return { get, change: (value) => (value === String(get()) ? () => {} : immutable) }
}

export type Settings = ReadonlyMap<string, Setting>
