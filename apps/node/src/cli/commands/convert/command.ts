/** The definition of `orbit convert`; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { commonFlags, dataFlag } from '../../flags.ts'

export const convertCommand: Command = {
  name: 'convert',
  summary: 'change the storage backend of a data directory, or divide it into shards',
  description: [
    'Copies every store in the directory to another backend, verifies the copy, and then replaces the original. Keys keep their values, revisions, expiries and leases; older history is dropped, which needs --drop-history if the store has recorded a retention. Warm and cold data moves into the directory, for which it needs [data_tiering].',
    'Stop the server first. It needs free space for a second copy of one shard. An interrupted conversion loses nothing: run it again.',
    'With --shards and --into, it copies a single store with its keyspaces, indexes and actors into a new directory that several workers can serve, and leaves the original. It reads the store once for each shard. If it is interrupted, empty that directory and run it again.',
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
    {
      name: 'keep-id',
      kind: 'switch',
      help: "Has no effect, since --to always keeps the store's id.",
    },
    {
      name: 'drop-history',
      kind: 'switch',
      help: 'With --to: convert a store that has recorded a retention, and drop its history.',
    },
    { name: 'shards', kind: 'count', value: 'N', min: 1, max: 256, help: 'The number of shards of the copy.' },
    { name: 'into', kind: 'text', value: 'DIR', completes: 'folder', help: 'The new directory for --shards.' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit convert --to rocksdb', does: 'convert ./data' },
    { line: 'orbit convert --data /var/lib/orbit --to mmap', does: 'convert back to the default backend' },
    { line: 'orbit convert --shards 4 --into ./sharded', does: 'copy ./data for up to four workers' },
  ],
  exits: ['store', 'damage'],
}
