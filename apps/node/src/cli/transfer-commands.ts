/** The definitions of `orbit import` and `orbit export`, listed in catalogue.ts. */

import { exportFormats, importFormats } from '@orbitkv/transfer/basics'
import type { Command, Flag } from './args/command.ts'
import { commonFlags, durabilityFlag, encodingFlags, keyspaceFlag, rangeFlags, targetFlags } from './flags.ts'

const importFormatFlag: Flag = {
  name: 'format',
  kind: 'choice',
  value: 'FORMAT',
  choices: importFormats,
  default: 'detected from the name or directory',
  help: 'Format of the source.',
}

const exportFormatFlag: Flag = {
  name: 'format',
  kind: 'choice',
  value: 'FORMAT',
  choices: exportFormats,
  default: 'detected from the name',
  help: 'Format of the file.',
}

const ignoreHangupFlag: Flag = {
  name: 'ignore-hangup',
  kind: 'switch',
  help: 'Go on after SIGHUP even with a terminal, as the command does without one.',
}

const etcdFlags: readonly Flag[] = [
  {
    name: 'source-password',
    kind: 'text',
    value: 'PASSWORD',
    env: 'ORBIT_SOURCE_PASSWORD',
    help: 'Password of the Redis or etcd source; prefer the variable.',
  },
  {
    name: 'bump-revision',
    kind: 'count',
    value: 'N',
    min: 0,
    max: 1e15,
    help: 'Add N to the etcd revision, so that clients that saw a later revision must list again.',
  },
  { name: 'skip-hash-check', kind: 'switch', help: "Accept the database file of an etcd member's data directory." },
]

export const importCommand: Command = {
  name: 'import',
  summary: 'load a file, LevelDB, LMDB, Redis or etcd',
  description: [
    'Files are CSV, TSV, NDJSON or a JSON array, optionally gzipped. An exported file needs no flags. For any other, --key names the key columns and the value is the record as JSON. A key that repeats with another value stops the import, as does any doubt about how to read the file.',
    'Run the same command again to resume an interrupted import. See docs/operating/moving.md for each source.',
  ],
  operands: [
    {
      name: 'SOURCE',
      help: 'A file, - for standard input, a LevelDB or LMDB directory, an etcd snapshot, redis[s]://[USER:PASSWORD@]HOST[:PORT][/DATABASE] or etcd[s]://HOST[:PORT].',
      required: true,
      completes: 'file',
    },
  ],
  flags: [
    ...targetFlags,
    durabilityFlag,
    importFormatFlag,
    {
      name: 'key',
      kind: 'text',
      value: 'COLUMN[,COLUMN...]',
      help: 'Key columns, joined by the separator; {row} is the ten-digit record number.',
    },
    {
      name: 'key-template',
      kind: 'text',
      value: 'TEXT',
      help: "Key template with {COLUMN} and {row}, such as 'order:{id}:{row}'.",
    },
    { name: 'exact-keys', kind: 'switch', help: 'Keep the spaces around a key, and accept an empty key.' },
    {
      name: 'quoting',
      kind: 'switch',
      help: 'In a CSV or TSV file, a quote at the start of a cell quotes it; other quotes and backslashes are text.',
    },
    { name: 'no-quoting', kind: 'switch', help: 'Read every quote and backslash in a CSV or TSV file as text.' },
    {
      name: 'backslash-escapes',
      kind: 'switch',
      help: 'Decode the escapes that databases write in CSV or TSV files, such as \\n, and \\N for null.',
    },
    {
      name: 'columns',
      kind: 'text',
      value: 'NAME[,NAME...]',
      help: 'Column names for a CSV or TSV file without a header.',
    },
    {
      name: 'types',
      kind: 'text',
      value: 'COLUMN:TYPE[,...]',
      help: 'Types of the columns that the keyspace does not decide: string, optional, number, decimal-comma, grouped-number, grouped-decimal-comma, bigint, boolean, date, json, or an array such as string[].',
    },
    {
      name: 'null',
      kind: 'text',
      value: 'TEXT[,TEXT...]',
      help: 'Cells that mark a missing value, such as NULL or NA.',
    },
    {
      name: 'time-zone',
      kind: 'text',
      value: 'ZONE',
      help: 'Zone of the times that name none, such as UTC or Europe/Berlin.',
    },
    {
      name: 'date-order',
      kind: 'choice',
      value: 'ORDER',
      choices: ['dmy', 'mdy'],
      help: 'Whether the day or the month comes first in a date such as 05/03/2026.',
    },
    {
      name: 'array',
      kind: 'text',
      value: 'PATH',
      help: 'Path of the nested JSON array that holds the records, such as data.items.',
    },
    { name: 'separator', kind: 'text', value: 'TEXT', default: ':', help: 'Separator of the --key columns.' },
    {
      name: 'value',
      kind: 'text',
      value: 'COLUMN',
      help: 'Column to store instead of the whole record.',
    },
    {
      name: 'delimiter',
      kind: 'text',
      value: 'CHAR',
      default: 'detected',
      help: 'CSV delimiter: one character, or tab.',
    },
    { name: 'header-line', kind: 'count', value: 'N', min: 1, default: 'detected', help: 'Line of the CSV header.' },
    {
      name: 'encoding',
      kind: 'text',
      value: 'NAME',
      default: 'UTF-8 or UTF-16',
      help: 'Text encoding, such as windows-1252.',
    },
    {
      name: 'on-error',
      kind: 'choice',
      value: 'ACTION',
      choices: ['stop', 'skip'],
      default: 'stop',
      help: 'What to do with an invalid record, or with what an import from Redis cannot copy.',
    },
    {
      name: 'rejects',
      kind: 'text',
      value: 'FILE',
      default: 'SOURCE.rejects.ndjson',
      completes: 'file',
      help: 'File for the records that --on-error skip rejects.',
    },
    { ...keyspaceFlag, help: 'Import into this keyspace. With it, --url is the http:// URL of a server.' },
    {
      name: 'key-codec',
      kind: 'text',
      value: 'NAME',
      help: 'The key codec of a new --keyspace, such as u64 or tuple. Keys that are plainly text get utf8 without it.',
    },
    {
      name: 'value-codec',
      kind: 'text',
      value: 'NAME',
      help: 'The value codec of a new --keyspace, such as utf8 or u32; structured if it is left out.',
    },
    { name: 'restart', kind: 'switch', help: 'Start over instead of resuming.' },
    {
      name: 'database',
      kind: 'text',
      value: 'NAME',
      help: 'Named LMDB database to import instead of the main one.',
    },
    {
      name: 'follow',
      kind: 'switch',
      help: 'Keep copying changes from Redis until Ctrl-C or SIGTERM.',
    },
    {
      name: 'replace',
      kind: 'switch',
      help: 'Let a record replace an earlier one, or the value of a key with {row}. From Redis, copy into a non-empty target, deleting keys that the source lacks.',
    },
    ...etcdFlags,
    { name: 'mark-compacted', kind: 'switch', help: "etcdutl's flag; imported etcd data is always marked compacted." },
    ignoreHangupFlag,
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit import users.csv --key id', does: 'store each row as a JSON object under its id' },
    {
      line: "orbit import orders.csv --key-template 'order:{id}:{row}'",
      does: 'keep rows whose ids repeat',
    },
    { line: 'orbit import data.ndjson --data ./copy', does: 'import an exported file' },
    { line: 'orbit import ./env --database users', does: 'import a named LMDB database' },
    { line: 'orbit import etcd://127.0.0.1:2379 --data ./new', does: 'import from a running etcd' },
    { line: 'orbit import saved.db --data ./new --bump-revision 1000000000', does: 'import an etcd snapshot' },
    {
      line: 'orbit import redis://10.0.0.5:6379 --url redis://127.0.0.1:7379 --follow',
      does: 'migrate from Redis to a running server',
    },
  ],
  exits: ['store', 'network', 'input'],
  drains: true,
}

export const exportCommand: Command = {
  name: 'export',
  summary: 'write a CSV, NDJSON, Parquet or etcd file',
  description: [
    'Writes the plain values and every keyspace with its definition, in key order and with their expiry times. `orbit import` reads CSV and NDJSON back exactly, and CSV is safe to open in a spreadsheet. Parquet needs `npm install hyparquet-writer`.',
    'An export is not a backup: it cannot hold Redis collections, databases other than 0, or etcd, actors and orders data, and fails if it would leave any out. `orbit backup` copies everything.',
    'The etcd format writes only the etcd data, as a snapshot that etcd can restore.',
  ],
  operands: [{ name: 'FILE', help: 'The file, or - for standard output.', required: true, completes: 'file' }],
  flags: [
    ...targetFlags,
    exportFormatFlag,
    {
      ...keyspaceFlag,
      help: 'Export only this keyspace. The range flags then take its keys, such as acme or ["acme",7].',
    },
    {
      name: 'partition',
      kind: 'text',
      value: 'NAME',
      help: 'Export this partition of every partitioned keyspace, at one snapshot.',
    },
    { name: 'table', kind: 'switch', help: 'Give each field of --keyspace a column of its own in a CSV file.' },
    { name: 'plain', kind: 'switch', help: 'Export only the plain values of database 0.' },
    {
      name: 'on-error',
      kind: 'choice',
      value: 'ACTION',
      choices: ['stop', 'skip'],
      default: 'stop',
      help: 'What to do with data that an export cannot hold.',
    },
    ...rangeFlags,
    { name: 'limit', kind: 'count', value: 'N', min: 0, help: 'Maximum number of entries.' },
    { name: 'resume', kind: 'switch', help: 'Continue an interrupted export (not Parquet).' },
    { name: 'force', kind: 'switch', help: 'Overwrite an existing file.' },
    {
      name: 'source',
      kind: 'text',
      value: 'SOURCE',
      completes: 'file',
      help: 'For the etcd format: a snapshot file or etcd[s]://HOST[:PORT] to read instead of --data.',
    },
    ...etcdFlags,
    ...encodingFlags,
    ignoreHangupFlag,
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit export data.ndjson', does: 'export all keys and keyspaces of ./data' },
    { line: 'orbit export users.csv --prefix user:', does: 'export one prefix as CSV' },
    {
      line: 'orbit export acme.csv --keyspace issues --prefix acme',
      does: 'export the tuple keys that begin with acme',
    },
    { line: 'orbit export acme.ndjson --partition acme', does: 'export one tenant from all keyspaces' },
    { line: 'orbit export issues.csv --keyspace issues --table', does: 'export a keyspace for a spreadsheet' },
    { line: 'orbit export - --format ndjson | gzip > data.ndjson.gz', does: 'export to a pipe' },
    { line: 'orbit export users.parquet --prefix user:', does: 'export for DuckDB, Spark or pandas' },
    { line: 'orbit export back.db --source etcd://127.0.0.1:2379', does: 'export the etcd data as a snapshot' },
  ],
  exits: ['store', 'network', 'input', 'outputClosed'],
  drains: true,
}
