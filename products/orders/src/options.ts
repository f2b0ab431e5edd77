/** The options that each kind of call takes. The store's check refuses any other. */

import { checkOptionNames } from '@orbitkv/store'
import { fieldsOf } from './commands/fields.ts'

const optionNames = {
  openOrders: [
    'instruments',
    'settle',
    'archive',
    'archiveIntervalMs',
    'archiveKeptMs',
    'archiveMergeIntervalMs',
    'eventsKept',
    'receiptsKeptMs',
    'keepsRetiredNames',
    'onError',
    'clock',
  ],
  connectOrders: [...fieldsOf.connect, 'strict'],
  clickHouseArchive: ['url', 'database', 'table', 'username', 'password', 'holdMs'],
  execute: fieldsOf.execute,
  'a query of orders': ['consistency'],
  'a feed of orders': ['signal'],
} as const
type OptionsKind = keyof typeof optionNames
export type CheckOptions = (options: unknown, call: OptionsKind) => void

/** Refuses an unknown option. */
export function checkOrderOptions(options: unknown, call: OptionsKind): void {
  // A controller has a `signal`, and so serves as the options of a feed.
  if (call === 'a feed of orders' && options instanceof AbortController) return
  checkOptionNames(options, optionNames[call], call)
}
