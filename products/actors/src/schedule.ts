/** Validates a reminder's options, and computes its first and subsequent firing times. */

import { day, isDate, messageOf, minute } from '@orbitkv/base'
import { Cron } from 'croner'
import { actorErrors } from './api/errors.ts'
import { decodeValue } from './api/json.ts'
import { checkInteger } from './api/reference.ts'
import type { ReminderInfo, ReminderOptions } from './api/types.ts'
import type { ReminderChange } from './code.ts'
import type { Reminder } from './storage/records.ts'

/** A reminder that is not stored yet. It gets its sequence number when it is written. */
export type NewReminder = Omit<Reminder, 'sequence'>

const delayMsMax = 1000 * 365 * day
const cronCharsMax = 256
const fields = ['method', 'args', 'after', 'at', 'every', 'cron', 'timeZone', 'late', 'grace', 'keep']

/** Creates a reminder from the options of `ctx.remind`. Throws `actors.bad_argument`. */
export function reminderOf(method: string, options: ReminderOptions, now: number): NewReminder {
  const unknown = Object.keys(options).find((field) => !fields.includes(field))
  if (unknown !== undefined) throw badOption(unknown, `one of the options ${fields.join(', ')}`)
  const { every, cron, timeZone, late = 'once', grace } = options
  if (!['once', 'all', 'skip'].includes(late)) throw badOption('late', 'once, all or skip')
  if (every !== undefined) checkInteger(every, 'every', 1, delayMsMax)
  if (grace !== undefined) checkInteger(grace, 'grace', 1, delayMsMax)
  if (options.keep && every === undefined && cron === undefined) throw badOption('keep', 'given with every or cron')
  return { method, at: firstTime(options, now), every, cron, timeZone, late, grace, attempts: 0 }
}

/** Whether two reminders differ at most in their progress: their next time and failed attempts. */
export function isSameReminder(a: ReminderChange, b: ReminderChange): boolean {
  const compared = ['method', 'every', 'cron', 'timeZone', 'late', 'grace'] as const
  return a.args === b.args && compared.every((field) => a.reminder[field] === b.reminder[field])
}

export function describeReminder([name, { reminder, args }]: readonly [string, ReminderChange]): ReminderInfo {
  const { method, at, every, cron, attempts } = reminder
  return { name, method, args: decodeValue(args) as unknown[], at, every, cron, attempts }
}

/** The reminder's next occurrence, or undefined if it does not repeat. */
export function following(reminder: Reminder, now: number): Reminder | undefined {
  const at = timeAfter(reminder, reminder.late === 'all' ? reminder.at : Math.max(reminder.at, now))
  return at === undefined ? undefined : { ...reminder, at, attempts: 0, trace: undefined }
}

/** Whether this occurrence is too late to fire under `late: 'skip'`. Retries of a failed attempt are never skipped. */
export function isSkipped({ late, grace = minute, at, attempts }: Reminder, now: number): boolean {
  return late === 'skip' && attempts === 0 && now - at > grace
}

/** After a skipped occurrence, the first one that is still within the grace period. */
export function afterSkipping(reminder: Reminder, now: number): Reminder | undefined {
  return following(reminder, now - (reminder.grace ?? minute) - 1)
}

function firstTime({ after, at, every, cron, timeZone }: ReminderOptions, now: number): number {
  const starts = [after, at, cron].filter((start) => start !== undefined).length
  if (starts > 1 || (starts === 0 && every === undefined) || (cron !== undefined && every !== undefined)) {
    throw badOption('a reminder', 'given one of after, at and cron, or every with an optional after or at')
  }
  if (at !== undefined) return checkInteger(isDate(at) ? at.getTime() : at, 'at', 0, now + delayMsMax)
  if (cron === undefined) return now + checkInteger(after ?? every, 'after', 0, delayMsMax)
  let problem = 'it has no future time'
  try {
    // croner would parse a string with a colon as a date.
    if (cron.length > cronCharsMax || cron.includes(':')) throw new Error('it is not a cron expression')
    const first = nextCronTime(cron, timeZone, now)
    if (first !== undefined) return first
  } catch (error) {
    problem = messageOf(error)
  }
  throw badOption('cron', `a valid expression in a known time zone (${problem})`)
}

function timeAfter({ at, every, cron, timeZone }: Reminder, time: number): number | undefined {
  if (cron !== undefined) return nextCronTime(cron, timeZone, time)
  return every === undefined ? undefined : at + every * (Math.floor((time - at) / every) + 1)
}

function nextCronTime(cron: string, timeZone: string | undefined, time: number): number | undefined {
  const zone = timeZone === undefined ? { utcOffset: 0 } : { timezone: timeZone }
  const schedule = new Cron(cron, zone)
  // When a local hour repeats at the end of daylight saving time, croner may return a past time in its first
  // occurrence. Advance until the result is in the future.
  for (let from = time; ; from += minute) {
    const next = schedule.nextRun(new Date(from))?.getTime()
    if (next === undefined || next > time) return next
  }
}

function badOption(name: string, expected: string): Error {
  return actorErrors.bad_argument({ name, expected })
}
