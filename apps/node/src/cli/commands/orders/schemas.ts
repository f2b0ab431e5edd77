/** The --json schemas of `orbit orders`. */

import type { Field, Schema } from '../../schemas.ts'

const where = 'standard output, one document'
const number = (means: string): Field => ({ type: 'number', means })
const file: Field = { type: 'text', means: 'The path of the file in the archive.' }
const levels = (means: string): Field => ({
  type: 'list',
  means,
  fields: { price: { type: 'text', means: 'A decimal.' }, quantity: { type: 'text', means: 'A decimal.' } },
})

export const ordersSchemas = {
  ordersReplay: {
    name: 'orders replay',
    where,
    fields: {
      records: number('Rows or messages read.'),
      applied: number('Records that changed a book.'),
      unknownOrders: number('Events of orders that were placed before the file begins.'),
      outOfOrder: number("Events older than their predecessor, or inconsistent with their order's state."),
      ignored: number('Records that do not affect a book, such as hidden trades.'),
      repeated: number('Records already applied by an earlier run.'),
      rejected: number('Records that the order store rejected.'),
      instruments: number('Instruments in the store.'),
      openOrders: number('Open orders in the store.'),
    },
  },
  ordersDepth: {
    name: 'orders depth',
    where,
    fields: { bids: levels('Highest price first.'), asks: levels('Lowest price first.') },
  },
  ordersInstruments: {
    name: 'orders instruments',
    where,
    fields: {
      instruments: {
        type: 'list',
        means: 'The instruments, sorted by name.',
        fields: {
          name: { type: 'text', means: 'Instrument name.' },
          sequence: number('Sequence number of its latest event.'),
          openOrders: number('Orders on its book.'),
          archiveBacklog: number('Finished orders that are still in the store.'),
          halted: { type: 'boolean', optional: true, means: 'True while it is halted.' },
          problem: { type: 'text', optional: true, means: 'Why its rules are invalid.' },
        },
      },
    },
  },
  ordersHalt: {
    name: 'orders halt, resume',
    where,
    fields: {
      instrument: { type: 'text', means: 'Its name.' },
      halted: { type: 'boolean', means: 'Whether it is halted now.' },
    },
  },
  ordersRetire: { name: 'orders retire', where, fields: { instrument: { type: 'text', means: 'Its name.' } } },
  ordersRules: {
    name: 'orders rules, configure, reset',
    where,
    fields: {
      rules: { type: 'object', means: 'The effective rules, named as in the HTTP API. Empty if there are none.' },
    },
  },
  ordersRepairArchive: {
    name: 'orders repair-archive',
    where,
    fields: {
      files: number('Parquet files examined.'),
      repaired: {
        type: 'list',
        means: 'The files that were rewritten, or that would be without --dry-run.',
        fields: { file },
      },
      unreadable: {
        type: 'list',
        means: 'Files with other damage, which are left as they are.',
        fields: { file, reason: { type: 'text', means: 'Why it cannot be read.' } },
      },
      lost: {
        type: 'list',
        means: 'The rows whose side or state is still unknown.',
        fields: {
          file,
          instrument: { type: 'text', means: 'Instrument name.' },
          orderId: number('The id of the order.'),
          sequence: { type: 'number', optional: true, means: 'The sequence number, if the row is an execution.' },
        },
      },
    },
  },
} as const satisfies Record<string, Schema>
