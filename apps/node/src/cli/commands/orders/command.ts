/** The definition of `orbit orders`; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { apiUrlFlag, commonFlags, dataFlag } from '../../flags.ts'

export const ordersCommand: Command = {
  name: 'orders',
  summary: 'manage instruments, replay market data, draw a book, or repair an archive',
  description: [
    '`replay` applies the order events of a file in file order. Events for orders that were placed before the file begins, and events out of order, are counted and reported. Rerunning it resumes an interrupted replay, and has no effect after a complete one.',
    '`depth` draws the best price levels of an instrument. It also reads a directory that a server has open.',
    '`repair-archive` finds and rewrites the Parquet files whose columns are shifted, and keeps each original beside it. It takes the values that a file lost from the order store in --data, or from a server with --url, and names the orders that it cannot recover.',
    'The other actions use the HTTP API of a running server, with the password in ORBIT_REDIS_PASSWORD. `instruments` lists them, and `rules` shows the rules of one. Operators can `configure` an instrument, which adds it or changes the given rules, `reset` it to the rules of the orders file, `halt` or `resume` it, and `retire` it for good.',
  ],
  operands: [
    {
      name: 'ACTION',
      help: 'The action to run.',
      required: true,
      choices: [
        'replay',
        'depth',
        'instruments',
        'rules',
        'configure',
        'reset',
        'halt',
        'resume',
        'retire',
        'repair-archive',
      ],
    },
    {
      name: 'ARG',
      help: '`replay`: the file, which may be gzipped, or - for standard input. `configure`: rules as NAME=VALUE; an empty value removes the rule. `repair-archive`: the directory of the archive, or s3://BUCKET/PREFIX.',
      required: false,
      many: true,
      completes: 'file',
    },
  ],
  flags: [
    dataFlag,
    apiUrlFlag,
    {
      name: 'format',
      kind: 'choice',
      choices: ['csv', 'itch', 'lobster'],
      default: 'itch if the file name contains it, else csv',
      help: '`replay`: an order event CSV, NASDAQ ITCH 5.0, or a LOBSTER message file.',
    },
    {
      name: 'instrument',
      kind: 'text',
      value: 'NAME',
      help: 'The instrument to draw or manage. `replay`: its name (default: from the file name); for ITCH, the only symbol to replay.',
    },
    {
      name: 'levels',
      kind: 'count',
      value: 'N',
      min: 1,
      max: 10_000,
      default: '10',
      help: '`depth`: number of levels on each side.',
    },
    {
      name: 'tick',
      kind: 'text',
      value: 'DECIMAL',
      default: '0.00000001',
      help: '`replay`: price step of a CSV file.',
    },
    { name: 'lot', kind: 'text', value: 'DECIMAL', default: '1', help: '`replay`: quantity step of a CSV file.' },
    { name: 'dry-run', kind: 'switch', help: '`repair-archive`: only report what it would do.' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit orders replay orders.csv --format csv --data ./market', does: 'rebuild a book from its events' },
    { line: 'orbit orders depth --data ./market --levels 5', does: 'show the five best bids and asks' },
    {
      line: 'orbit orders configure --instrument SOL-USD tick=0.001 lot=0.01',
      does: 'add an instrument to a running server',
    },
    { line: 'orbit orders halt --instrument SOL-USD', does: 'halt trading' },
    { line: 'orbit orders repair-archive ./archive --data ./data', does: 'repair a Parquet archive' },
  ],
  exits: ['store', 'damage', 'network', 'input'],
}
