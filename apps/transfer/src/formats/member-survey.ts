/** Finds the members of JSON records that have dates in quotes and no type. JSON cannot say whether those are texts or Dates. */

import { fieldFinder, type Shape } from '../keyspaces/shape.ts'
import { readDate } from '../typed/dates.ts'
import { type CellForms, shellWord, zoneAdvice } from './column-types.ts'
import { findColumn } from './table.ts'
import { fatal, type Problem } from './window.ts'

/** Records that are maps may each have names of their own. */
const membersMax = 500

interface Member {
  readonly name: string
  readonly line: number
  /** Whether it has no type, and every value so far is a date. */
  hasDates: boolean
  needsZone: boolean
  /** Set once the import has stopped for this member. */
  isAsked: boolean
}

export class MemberSurvey {
  readonly #forms: CellForms
  readonly #hasType: (name: string) => boolean
  readonly #members = new Map<string, Member>()

  constructor(forms: CellForms, shape: Shape) {
    const [find, given] = [fieldFinder(shape), [...(forms.types?.keys() ?? [])]]
    this.#forms = forms
    this.#hasType = (name) => findColumn(given, name) >= 0 || Boolean(find(name)?.types.length)
  }

  observe(fields: Readonly<Record<string, unknown>>, line: number): void {
    for (const name in fields) {
      const value = fields[name]
      if (value === null || value === '' || this.#forms.nulls?.includes(value as string)) continue
      if (!this.#members.has(name) && this.#members.size < membersMax) {
        const hasDates = name.trim() !== '' && !this.#hasType(name)
        this.#members.set(name, { name, line, hasDates, needsZone: false, isAsked: false })
      }
      const member = this.#members.get(name)
      if (!member?.hasDates || (typeof value === 'string' && readDate(value, this.#forms))) continue
      member.hasDates = member.needsZone = typeof value === 'string' && !!readDate(value, { timeZone: 'UTC' })
    }
  }

  /** The stop that prints the flags to pass, if any member needs one. */
  problem(): Problem | undefined {
    const asked = [...this.#members.values()].filter(({ hasDates, isAsked }) => hasDates || isAsked)
    if (asked.length === 0) return undefined
    for (const member of asked) member.isAsked = true
    const added = asked.map(({ name, hasDates }) => [name, hasDates ? 'date' : 'string'])
    const types = shellWord([...(this.#forms.types ?? []), ...added].map((pair) => pair.join(':')).join())
    const advice = [
      `pass --types ${types}, with the type string for any member that is to stay a text`,
      ...asked.filter(({ needsZone }) => needsZone).map(({ name }) => `for ${quoted(name)}, ${zoneAdvice}`),
    ]
    const [{ name, line }] = asked
    return fatal(line, `the member ${quoted(name)} has dates in quotes, and has no type`, advice.join('; '))
  }
}

function quoted(name: string): string {
  return JSON.stringify(name.slice(0, 60))
}
