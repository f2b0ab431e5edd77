/** The definition of `orbit convert`; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { commonFlags, dataFlag } from '../../flags.ts'

export const convertCommand: Command = {
  name: 'convert',
  summary: 'change the storage backend of a data directory',
  description: [
    'Copies every store in the directory to another backend, verifies the copy, and then replaces the original. Keys keep their values, revisions, expiries and leases; older history is dropped. Warm and cold data moves into the directory, for which it needs [data_tiering].',
    'Stop the server first. It needs free space for a second copy of one shard. An interrupted conversion loses nothing: run it again.',
  ],
  operands: [],
  flags: [
    dataFlag,
    {
      name: 'to',
      kind: 'choice',
      value: 'BACKEND',
      choices: ['mmap', 'lsm_tree', 'rocksdb', 'btree'],
      help: 'The backend to convert to.',
    },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit convert --to rocksdb', does: 'convert ./data' },
    { line: 'orbit convert --data /var/lib/orbit --to mmap', does: 'convert back to the default backend' },
  ],
  exits: ['store', 'damage'],
}
