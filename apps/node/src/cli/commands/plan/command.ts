/**
 * The definition of `orbit plan`. It does not import the planner, to keep startup fast for other commands.
 * flags.test.ts checks these flags against the planner's inputs.
 */

import type { Command, Flag } from '../../args/command.ts'
import { commonFlags } from '../../flags.ts'

/** Flags that set a planner input. */
export const inputFlags: readonly (readonly [flag: string, value: string, id: string, help: string])[] = [
  ['keys', 'N', 'data.keys', 'Number of keys, such as 5M or 10 billion.'],
  ['key-bytes', 'BYTES', 'data.key_bytes', 'Mean size of a key.'],
  ['value-bytes', 'BYTES', 'data.value_bytes', 'Mean size of a value, such as 1KB.'],
  [
    'operations-per-day',
    'N',
    'workload.operations_per_day',
    'Operations per day, such as 100 billion, or a rate such as 2000/s.',
  ],
  ['reads', 'SHARE', 'workload.read_share', 'Share of reads, such as 70%. The rest are writes.'],
  ['writes', 'SHARE', 'workload.write_share', 'Share of writes.'],
  ['scans', 'SHARE', 'workload.scan_share', 'Share of scans.'],
  ['peak', 'FACTOR', 'workload.peak_factor', 'Peak-to-average ratio.'],
  ['clients', 'N', 'workload.clients', 'Number of client programs.'],
  ['connections-per-client', 'N', 'workload.connections_per_client', 'Connections per client.'],
  ['new-keys-per-day', 'N', 'growth.keys_per_day', 'Growth.'],
  ['years-ahead', 'YEARS', 'growth.years_ahead', 'Years ahead to plan for.'],
  ['replicas', 'N', 'storage.replicas', 'Replicas in the region.'],
  ['hit-rate', 'SHARE', 'cache.hit_rate', 'Cache hit rate.'],
  ['hot-share', 'SHARE', 'cache.hot_share', 'Share of raw data cached.'],
  ['nodes', 'N', 'node.count', 'Fixed node count; 0 computes it.'],
  ['other-regions', 'N', 'regions.others', 'Other regions with a copy.'],
  ['spot-share', 'SHARE', 'cost.spot_share', 'Share of spot machines.'],
  ['reserved-share', 'SHARE', 'cost.reserved_share', 'Share of reserved machines.'],
]

const wordFlags: readonly Flag[] = [
  { name: 'backend', kind: 'text', value: 'NAME', help: 'Storage backend: mmap, lsm, rocksdb, btree or objects.' },
  { name: 'node-kind', kind: 'text', value: 'NAME', help: 'Machine type.' },
]

export const planCommand: Command = {
  name: 'plan',
  summary: 'estimate the size and cost of a cluster',
  description: [
    'Sizes a cluster from a file, a preset or flags (at least --keys, --value-bytes and --operations-per-day). Flags override the file. `orbit plan init` writes one interactively.',
    'docs/operating/planner.md lists all inputs.',
  ],
  operands: [
    {
      name: 'FILE',
      help: 'The plan (.toml or .json), or init to create one.',
      required: false,
      completes: 'file',
    },
    {
      name: 'NEW',
      help: 'After init, the file to write (default plan.toml).',
      required: false,
      completes: 'file',
    },
  ],
  flags: [
    {
      name: 'preset',
      kind: 'choice',
      value: 'NAME',
      choices: ['kv-100b-ops', 'orbit-1pb'],
      help: 'Start from a preset.',
    },
    ...inputFlags.map(([name, value, , help]): Flag => ({ name, kind: 'text', value, help })),
    ...wordFlags,
    {
      name: 'set',
      kind: 'text',
      value: 'ID=VALUE,…',
      help: 'Set other inputs by id, such as cost.support=5000,limits.cpu_busy=60%.',
    },
    {
      name: 'calibrate',
      kind: 'text',
      value: 'FILE',
      completes: 'file',
      help: 'Take CPU times from the output of `orbit bench --json`.',
    },
    {
      name: 'kinds',
      kind: 'text',
      value: 'FILE',
      completes: 'file',
      help: 'File of additional machine types.',
    },
    { name: 'years', kind: 'count', value: 'N', default: '3', min: 0, max: 30, help: 'Years of growth to show.' },
    {
      name: 'explain',
      kind: 'switch',
      help: 'Show the formula of every figure.',
    },
    {
      name: 'figures',
      kind: 'text',
      value: 'ID,…',
      help: 'Id prefixes to explain; with --vary, the columns.',
    },
    {
      name: 'vary',
      kind: 'text',
      value: 'INPUT=RANGE',
      help: 'Chart a range: peak=1..5, keys=1M..1G:10 (ten points) or replicas=2,3,5.',
    },
    {
      name: 'simulate',
      kind: 'switch',
      help: 'Simulate availability and data loss.',
    },
    {
      name: 'target',
      kind: 'text',
      value: 'SHARE',
      default: '99.99%',
      help: 'Availability target for --simulate.',
    },
    {
      name: 'seed',
      kind: 'count',
      value: 'N',
      default: '1',
      min: 0,
      max: 4_294_967_295,
      help: 'Random seed for --simulate.',
    },
    {
      name: 'svg',
      kind: 'text',
      value: 'FILE',
      completes: 'file',
      help: 'Write the --vary or growth chart as SVG.',
    },
    { name: 'helm-values', kind: 'switch', help: 'Print values for the Helm chart.' },
    { name: 'markdown', kind: 'switch', help: 'Print Markdown.' },
    {
      name: 'inputs',
      kind: 'switch',
      help: 'Print all inputs and their origins as a plan file.',
    },
    { name: 'force', kind: 'switch', help: 'Overwrite an existing file (init, --svg).' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit plan init', does: 'create a plan interactively' },
    { line: 'orbit plan --keys 1G --value-bytes 500 --operations-per-day 20000/s', does: 'plan from flags alone' },
    { line: 'orbit plan plan.toml --peak 5 --explain --figures nodes', does: 'explain the node count' },
    {
      line: 'orbit plan --preset kv-100b-ops --vary peak=1..5 --svg peak.svg',
      does: 'chart the effect of the peak factor',
    },
    {
      line: 'orbit plan plan.toml --calibrate bench.json',
      does: 'use measured CPU times',
    },
    { line: 'orbit plan plan.toml --json | jq \'.figures["cost.month_total"].value\'', does: 'extract one figure' },
  ],
  exits: ['input'],
  needsNoConfig: true,
}
