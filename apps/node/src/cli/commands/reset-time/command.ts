/** The definition of `orbit reset-time`, and the schema of its output; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { commonFlags, dataFlag } from '../../flags.ts'
import type { Schema } from '../../schemas.ts'

export const resetTimeCommand: Command = {
  name: 'reset-time',
  summary: "set a store's time back to the clock",
  description: [
    "A store's time never goes back by itself, so one write under a clock that was ahead leaves it ahead of the clock. Correct the clock, stop the store's server or program, and run this command.",
    'It deletes the keys that have expired, and drops the history. A key that was written while the time was ahead keeps the time to live that it has left, and gets a new revision. For a cluster, use `orbit cluster reset-time`.',
  ],
  operands: [],
  flags: [dataFlag, ...commonFlags],
  examples: [{ line: 'orbit reset-time --data ./data', does: 'set the time of ./data right, which must be closed' }],
  exits: ['store', 'damage'],
}

export const resetTimeSchema: Schema = {
  name: 'reset-time',
  where: 'standard output, one document',
  fields: {
    path: { type: 'text', means: 'The data directory.' },
    aheadMs: { type: 'number', means: 'How far the store that was furthest ahead was set back; 0 if none was ahead.' },
  },
}
