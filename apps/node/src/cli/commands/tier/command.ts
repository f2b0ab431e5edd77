/** The help text and flags of `orbit tier`. */

import type { Command } from '../../args/command.ts'
import { commonFlags, dataFlag } from '../../flags.ts'

export const tierCommand: Command = {
  name: 'tier',
  summary: 'show or move data in the hot, warm and cold tiers',
  description: [
    '`status` shows the bytes in each tier, also while a server runs. `move` moves data older than the thresholds in [data_tiering]; with --to, it moves all eligible data to that tier. `release` allows the deletion of cold objects that are needed only by backups and replicas made before --before.',
    '`repair` rebuilds a damaged tier catalog and lists the keys whose cold values are lost.',
    '`move` and `repair` need exclusive access to the directory. A running server moves data automatically if data_tiering.enabled is set, and applies a `release` within five minutes.',
  ],
  operands: [
    {
      name: 'ACTION',
      help: 'The action to run; status by default.',
      required: false,
      choices: ['status', 'move', 'release', 'repair'],
    },
  ],
  flags: [
    dataFlag,
    {
      name: 'to',
      kind: 'choice',
      value: 'TIER',
      choices: ['hot', 'warm', 'cold'],
      help: 'With move: the destination tier, regardless of the age of the data.',
    },
    {
      name: 'before',
      kind: 'text',
      value: 'TIME',
      help: 'With release: a time (ISO 8601). Declares that older backups are no longer needed, nor is any copy or original of the store that has not run since then.',
    },
    { name: 'delete-keys', kind: 'switch', help: 'With repair: delete the keys whose cold values are lost.' },
    {
      name: 'bucket-lost',
      kind: 'switch',
      help: 'With --delete-keys: delete them even if the bucket has no trace of the store.',
    },
    ...commonFlags,
  ],
  examples: [{ line: 'orbit tier status --data ./data', does: 'show the bytes in each tier' }],
  exits: ['store', 'damage'],
}
