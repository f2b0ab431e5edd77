/**
 * The definitions of all `orbit` commands. Parsing, help, completion and docs/operating/command-line.md are generated
 * from them. runners.ts maps each command to its implementation.
 */

import type { Command } from './args/command.ts'
import { actorsCommand } from './commands/actors/command.ts'
import { backupCommand, restoreCommand } from './commands/backup/command.ts'
import { clientsCommand } from './commands/clients/command.ts'
import { clusterCommand } from './commands/cluster/command.ts'
import { convertCommand } from './commands/convert/command.ts'
import { debugCommand } from './commands/debug/command.ts'
import { demoCommand } from './commands/demo/command.ts'
import { diskCommand } from './commands/disk/command.ts'
import { ordersCommand } from './commands/orders/command.ts'
import { planCommand } from './commands/plan/command.ts'
import { ifRevisionFlag, indexFlag, keyspacesCommand } from './commands/records/command.ts'
import { regionCommand } from './commands/region/command.ts'
import { slowCommand, topCommand } from './commands/requests/command.ts'
import { resetTimeCommand } from './commands/reset-time/command.ts'
import { tierCommand } from './commands/tier/command.ts'
import { unlockCommand } from './commands/unlock/command.ts'
import {
  backendFlag,
  commonFlags,
  compressionFlag,
  dataFlag,
  durabilityFlag,
  encodingFlags,
  keyspaceFlag,
  rangeFlags,
  serveFlags,
  targetFlags,
  urlFlag,
} from './flags.ts'
import { exportCommand, importCommand } from './transfer-commands.ts'

const serve: Command = {
  name: 'serve',
  summary: 'start a server',
  description: [
    'Opens or creates a data directory and serves it over the Redis protocol, and over HTTP and the etcd API if their ports are set. Runs until Ctrl-C or SIGTERM.',
    'The first signal stops new connections and finishes running requests within the drain timeout; a second stops the server at once. No acknowledged write is lost either way.',
  ],
  operands: [],
  flags: [
    ...serveFlags,
    {
      name: 'new',
      kind: 'switch',
      help: 'Create an empty store although create_if_missing is false, or another directory or the backup target has data. Pass it once.',
    },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit serve', does: 'serve ./data on port 7379' },
    { line: 'orbit serve --data /var/lib/orbit --redis-port 6380', does: 'use another directory and port' },
    { line: 'orbit serve --backend memory --redis-port 0', does: 'run an in-memory server on a free port' },
    { line: 'orbit serve --log-format json 2>> orbit.log', does: 'write JSON logs to a file' },
  ],
  exits: ['store', 'damage', 'network'],
  drains: true,
}

const get: Command = {
  name: 'get',
  summary: 'print the value of a key',
  description: [
    'Prints the value of a key. On a terminal, control characters and invalid UTF-8 are escaped and a newline follows; a pipe or file gets the exact bytes.',
  ],
  operands: [{ name: 'KEY', help: 'The key.', required: true }],
  flags: [
    ...targetFlags,
    keyspaceFlag,
    ...encodingFlags,
    { name: 'raw', kind: 'switch', help: 'Write the exact bytes, even to a terminal.' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit get user:1', does: 'read from ./data' },
    { line: 'orbit get --url redis://127.0.0.1:7379 user:1', does: 'read from a running server' },
    { line: 'orbit get photo:7 > photo.jpg', does: 'write a binary value to a file' },
    { line: 'orbit get --keyspace issues \'["acme", 7]\'', does: 'read a record of a typed keyspace' },
  ],
  exits: ['notFound', 'store', 'network'],
}

const put: Command = {
  name: 'put',
  summary: 'store a value under a key',
  description: [
    'Stores a value. `-` reads it from standard input unchanged; write `-- -` to store a dash.',
    "With --keyspace, the record keeps its expiry unless --ttl is given. Its indexes are updated and unique ones are enforced, but the application's schema does not check the value.",
  ],
  operands: [
    { name: 'KEY', help: 'The key.', required: true },
    { name: 'VALUE', help: 'The value, or - for standard input.', required: true },
  ],
  flags: [
    ...targetFlags,
    keyspaceFlag,
    ifRevisionFlag,
    durabilityFlag,
    {
      name: 'ttl',
      kind: 'duration',
      value: 'TIME',
      min: 1,
      help: 'Time to live: 500ms, 30s, 1h; a bare number is milliseconds.',
    },
    ...encodingFlags,
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit put user:1 \'{"name":"Ada"}\'', does: 'store a string' },
    { line: 'orbit put photo:7 - < photo.jpg', does: 'store a file' },
    { line: 'orbit put --ttl 30s session:9 open', does: 'store a key that expires in 30 seconds' },
    { line: 'orbit put --keyspace users ada \'{"city":"London"}\'', does: 'replace a record of a typed keyspace' },
  ],
  exits: ['store', 'network'],
}

const del: Command = {
  name: 'del',
  summary: 'delete keys',
  description: ['Deletes keys, in one batch per shard, or records one by one. A missing key is not an error.'],
  operands: [{ name: 'KEY', help: 'The keys.', required: true, many: true }],
  flags: [...targetFlags, keyspaceFlag, ifRevisionFlag, durabilityFlag, ...encodingFlags, ...commonFlags],
  examples: [
    { line: 'orbit del user:1 user:2', does: 'delete two keys' },
    { line: 'orbit del --hex 00ff', does: 'delete a binary key' },
  ],
  exits: ['store', 'network'],
}

const scan: Command = {
  name: 'scan',
  summary: 'list keys and values in order',
  description: [
    'Lists the default keyspace (Redis database 0) in byte order: key, tab, value, with control characters, backslashes and invalid UTF-8 escaped. --json prints one document per line.',
    'A store is read from a snapshot. A server is read page by page, so concurrent writes may or may not appear.',
    'With --keyspace, it lists one state of each shard by key or by --index. There a prefix of a tuple or an index key matches whole elements, and the bounds continue it.',
  ],
  operands: [],
  flags: [
    ...targetFlags,
    keyspaceFlag,
    indexFlag,
    ...rangeFlags,
    { name: 'limit', kind: 'count', value: 'N', min: 0, help: 'Maximum number of entries.' },
    { name: 'reverse', kind: 'switch', help: 'List in descending key order.' },
    { name: 'keys-only', kind: 'switch', help: 'Omit the values.' },
    ...encodingFlags,
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit scan --prefix user: --limit 10', does: 'list the first ten users' },
    { line: 'orbit scan --gte 2015-05 --lt 2015-06 --keys-only', does: 'list the keys of one month' },
    { line: 'orbit scan --reverse --limit 1', does: 'show the last entry' },
    { line: 'orbit scan --json | jq -r .value', does: 'pipe the values to another program' },
    { line: 'orbit scan --keyspace issues --index byStatus --prefix open', does: 'list records by an index' },
  ],
  exits: ['store', 'network', 'outputClosed'],
}

const stats: Command = {
  name: 'stats',
  summary: 'show store statistics',
  description: ['Shows key counts, sizes, log positions and settings; for a server, its INFO output.'],
  operands: [],
  flags: [...targetFlags, ...commonFlags],
  examples: [
    { line: 'orbit stats', does: 'show statistics of ./data' },
    { line: 'orbit stats --url redis://127.0.0.1:7379 --json', does: "show a server's statistics as JSON" },
  ],
  exits: ['store', 'network'],
}

const verify: Command = {
  name: 'verify',
  summary: 'check every byte of a store',
  description: [
    'Reads every file that the store needs, reports the file and offset of each corruption, and lists what it could not check. Changes nothing.',
    'With --url a running server checks its own stores while it serves. ORBIT_URL counts only if no data directory is configured or present.',
  ],
  operands: [],
  flags: [dataFlag, urlFlag, ...commonFlags],
  examples: [
    { line: 'orbit verify', does: 'verify ./data' },
    { line: 'orbit verify --data /backup/orbit --json', does: 'verify from a nightly job' },
    { line: 'orbit verify --url redis://127.0.0.1:7379', does: 'verify a running server' },
  ],
  exits: ['store', 'damage', 'network'],
}

const repair: Command = {
  name: 'repair',
  summary: 'recover the valid data of a damaged store',
  description: [
    'Copies all valid records to a new directory, verifies it, and lists what was lost by file, offset, and affected positions or keys. The damaged directory is not changed; move the new one into its place to use it.',
    'An undamaged store is left alone. In the repaired store, a key whose newest record was lost has an older value or none.',
  ],
  operands: [],
  flags: [
    dataFlag,
    {
      name: 'to',
      kind: 'text',
      value: 'DIR',
      completes: 'folder',
      default: 'the data directory with .repaired appended',
      help: 'A new or empty directory for the repaired store.',
    },
    { name: 'dry-run', kind: 'switch', help: 'Only report the damage and what would be lost.' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit repair --dry-run', does: 'report damage in ./data' },
    { line: 'orbit repair --data ./data --to /mnt/other/data', does: 'write the repaired store to another disk' },
  ],
  exits: ['store', 'damage'],
}

const compact: Command = {
  name: 'compact',
  summary: 'reclaim disk space',
  description: [
    'Rewrites the store in key order, dropping the overwritten and deleted records that its history no longer needs. Stores also compact in the background; this gives the smallest size and fastest scans. It needs free space equal to the live data, and a crash loses nothing.',
    'All data gets the compression that the store has recorded, unless --compression or store.compression names another.',
  ],
  operands: [],
  flags: [
    dataFlag,
    compressionFlag,
    { name: 'drop-history', kind: 'switch', help: 'Drop all history too, except that of the etcd API.' },
    { name: 'keep-history', kind: 'switch', help: 'Has no effect, since the history is kept by default.' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit compact --data ./data', does: 'compact ./data, which must be closed or shared' },
    { line: 'orbit compact --compression zstd', does: 'compact and compress ./data' },
  ],
  exits: ['store', 'damage'],
}

const bench: Command = {
  name: 'bench',
  summary: 'benchmark this machine',
  description: [
    'Prints throughput and latency for single puts, batches of 1,000, durable puts (1 and 100 at a time), reads, and ranges of 100. It uses a temporary directory unless --data names a new one to keep.',
    'It measures the library in one process; redis-benchmark measures a server.',
  ],
  operands: [],
  flags: [
    {
      name: 'data',
      kind: 'text',
      value: 'DIR',
      completes: 'folder',
      default: 'a temporary directory',
      help: 'A new directory on the disk to measure.',
    },
    {
      name: 'keys',
      kind: 'count',
      value: 'N',
      default: '100000',
      min: 1000,
      max: 100_000_000,
      help: 'Number of keys in the store.',
    },
    {
      name: 'value-bytes',
      kind: 'bytes',
      value: 'BYTES',
      default: '100',
      min: 1,
      max: 1_048_576,
      help: 'Size of each value.',
    },
    {
      name: 'seconds',
      kind: 'count',
      value: 'N',
      default: '2',
      min: 1,
      max: 3600,
      help: 'Time limit for each measurement.',
    },
    {
      name: 'seed',
      kind: 'count',
      value: 'N',
      default: '1',
      min: 0,
      max: 4_294_967_295,
      help: 'Seed of the random keys and values.',
    },
    backendFlag,
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit bench', does: 'run for about 15 seconds' },
    { line: 'orbit bench --keys 1000000 --seconds 10 --data /nvme/bench', does: 'run longer, on a specific disk' },
    { line: 'orbit bench --json > machine.json', does: 'save the results for comparison' },
  ],
  exits: ['store'],
  drains: true,
}

const config: Command = {
  name: 'config',
  summary: 'check or show the configuration',
  description: [
    'Flags override ORBIT_* variables, which override orbit.toml. `check` lists each effective value with its source, who can get in on each port, and what a restart would change. It ends with its errors and notes. `show` prints the effective values as TOML.',
  ],
  operands: [{ name: 'ACTION', help: 'The action to run.', required: true, choices: ['check', 'show'] }],
  flags: [
    {
      name: 'strict',
      kind: 'switch',
      help: 'Exit with an error for a note too, and test that no other program has the ports.',
    },
    {
      name: 'skip-files',
      kind: 'switch',
      help: 'Check only the settings, not the files and the actor module that they name.',
    },
    ...serveFlags,
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit config check --strict', does: 'check before a restart' },
    { line: 'orbit config check --config /etc/orbit.toml --json', does: 'check a specific file and print JSON' },
    { line: 'orbit config show > orbit.toml', does: 'generate a starting configuration' },
  ],
  exits: [],
  needsNoConfig: true,
}

const completion: Command = {
  name: 'completion',
  summary: 'print a shell completion script',
  description: ['Prints the completion script. The examples show how to install it in each shell.'],
  operands: [{ name: 'SHELL', help: 'The shell.', required: true, choices: ['bash', 'zsh', 'fish'] }],
  flags: commonFlags.filter((flag) => flag.name !== 'json'),
  examples: [
    { line: 'source <(orbit completion bash)', does: 'bash; add the line to ~/.bashrc' },
    { line: 'source <(orbit completion zsh)', does: 'zsh; add the line to ~/.zshrc, after compinit' },
    { line: 'orbit completion fish | source', does: 'fish; add the line to ~/.config/fish/config.fish' },
  ],
  exits: [],
  needsNoConfig: true,
}

const help: Command = {
  name: 'help',
  summary: 'show help for a command',
  description: ['Shows the commands, or the flags and examples of one.'],
  operands: [{ name: 'COMMAND', help: 'The command.', required: false }],
  flags: commonFlags.filter((flag) => flag.name === 'help'),
  examples: [{ line: 'orbit help import', does: 'show help for import' }],
  exits: [],
  needsNoConfig: true,
}

export const commands: readonly Command[] = [
  serve,
  demoCommand,
  clusterCommand,
  regionCommand,
  clientsCommand,
  debugCommand,
  slowCommand,
  topCommand,
  diskCommand,
  actorsCommand,
  ordersCommand,
  keyspacesCommand,
  get,
  put,
  del,
  scan,
  importCommand,
  exportCommand,
  stats,
  verify,
  repair,
  convertCommand,
  tierCommand,
  backupCommand,
  restoreCommand,
  compact,
  resetTimeCommand,
  unlockCommand,
  bench,
  planCommand,
  config,
  completion,
  help,
]
