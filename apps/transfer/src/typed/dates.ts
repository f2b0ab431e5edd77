/** Reads dates and times as ISO 8601, PostgreSQL and spreadsheets write them. The result never depends on the machine's zone. */

export interface DateForm {
  /** The zone of times that name none, such as `UTC` or `Europe/Berlin`. */
  readonly timeZone?: string | undefined
  /** How to read a date whose year comes last. */
  readonly dateOrder?: 'dmy' | 'mdy' | undefined
}

const dayMs = 86_400_000
const cachedDaysMax = 100_000
const dateTime =
  /^(?:(\d{4})[-/](\d\d?)[-/](\d\d?)|(\d\d?)[-/.](\d\d?)[-/.](\d{4}))(?:(?:T|,? +)(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?(?:\s?([AP]M))? ?(Z|UTC|GMT|[-+]\d\d(?::?[0-5]\d){0,2})?)?$/i

/** A day alone is its midnight in UTC, as in JavaScript. Digits after the milliseconds are cut off. */
export function readDate(text: string, { timeZone, dateOrder }: DateForm): Date | undefined {
  const parts = dateTime.exec(text)
  if (parts === null || (parts[1] === undefined && dateOrder === undefined)) return undefined
  const year = integerOf(parts[1] ?? parts[6])
  const month = integerOf(parts[2] ?? parts[dateOrder === 'dmy' ? 5 : 4])
  const day = integerOf(parts[3] ?? parts[dateOrder === 'dmy' ? 4 : 5])
  // `Date.UTC` takes the year 26 for 1926. The calendar repeats after 400 years.
  const midnight = Date.UTC(year + 400, month - 1, day) - 146_097 * dayMs
  if (month < 1 || month > 12 || day < 1 || (day > 28 && new Date(midnight).getUTCDate() !== day)) return undefined
  if (parts[7] === undefined) return new Date(midnight)
  const hour = integerOf(parts[7])
  const minute = integerOf(parts[8])
  const second = integerOf(parts[9] ?? '')
  const half = parts[11]
  const zone = parts[12]
  if (hour > (half ? 12 : 23) || minute > 59 || second > 59 || (zone ?? timeZone) === undefined) return undefined
  const hours = half ? (hour % 12) + (half.toUpperCase() === 'PM' ? 12 : 0) : hour
  const ms = parts[10] === undefined ? 0 : integerOf(parts[10].padEnd(3, '0'), 0, 3)
  const local = midnight + ((hours * 60 + minute) * 60 + second) * 1000 + ms
  return new Date(local - (zone === undefined ? zoneOf(timeZone!).offsetOfLocal(local) : offsetOf(zone)))
}

/** `Number` takes several times as long. */
function integerOf(digits: string, start = 0, end: number = digits.length): number {
  let value = 0
  for (let at = start; at < end; at++) value = 10 * value + digits.charCodeAt(at) - 48
  return value
}

/** The milliseconds of an offset such as `+01`, `-0330` or `+00:53:28`. `Z` and `UTC` have none. */
function offsetOf(zone: string): number {
  if (zone[0] !== '+' && zone[0] !== '-') return 0
  if (zone.length === 3) return integerOf(zone, 1) * (zone[0] === '-' ? -3_600_000 : 3_600_000)
  const [hours, minutes, seconds = 0] = zone.match(/\d\d/g)!.map(Number)
  return (zone[0] === '-' ? -1000 : 1000) * ((hours * 60 + minutes) * 60 + seconds)
}

let lastZone: Zone | undefined

/** Throws a RangeError for an unknown zone. */
export function zoneOf(name: string): Zone {
  if (lastZone?.name !== name) lastZone = new Zone(name)
  return lastZone
}

class Zone {
  readonly name: string
  readonly #format: Intl.DateTimeFormat
  /** The offset at the start of each day, since `Intl` takes longer than all the rest of a record. */
  readonly #days = new Map<number, number>()

  constructor(name: string) {
    this.name = name
    this.#format = new Intl.DateTimeFormat('en', { timeZone: name, timeZoneName: 'longOffset' })
  }

  /** As in PostgreSQL, a time that occurs twice is the later one, and a skipped time has the offset from before the change. */
  offsetOfLocal(local: number): number {
    const day = Math.floor(local / dayMs)
    const [before, after] = [this.#offsetOn(day - 1), this.#offsetOn(day + 2)]
    return before === after || this.#offsetAt(local - after) === after ? after : before
  }

  #offsetOn(day: number): number {
    if (this.#days.size === cachedDaysMax) this.#days.clear()
    if (!this.#days.has(day)) this.#days.set(day, this.#offsetAt(day * dayMs))
    return this.#days.get(day)!
  }

  #offsetAt(time: number): number {
    return offsetOf(this.#format.format(time).split('GMT')[1])
  }
}
