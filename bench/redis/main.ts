/** Compares the throughput per core of the Redis protocol server with that of redis-server, or of Valkey with `--peers valkey`. */

import { condaProgram } from '../../tools/conda.mjs'
import { type Bench, isSelected } from '../harness/bench.ts'
import { withPageCache } from '../harness/page-cache.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { nodeTargets } from './node-targets.ts'
import { type PartOptions, runSuite, type Test } from './throughput.ts'

type Command = Test['command']

/** Operations that take redis-server about a second, by pipeline depth. */
const operations: Readonly<Record<number, number>> = { 1: 80_000, 16: 500_000, 100: 800_000 }

/** One test for each command and pipeline depth, with its target if there is one. */
function testsOf(
  commands: readonly Command[],
  targets: Readonly<Record<number, number | undefined>>,
  scale = 1,
): Test[] {
  return Object.entries(targets).flatMap(([pipeline, target]) =>
    commands.map((command) => ({
      command,
      pipeline: Number(pipeline),
      operations: operations[Number(pipeline)] * scale,
      ...(target === undefined ? {} : { target }),
    })),
  )
}

const strings: readonly Command[] = ['get', 'set']
const collections: readonly Command[] = ['hset', 'lpush', 'sadd', 'zadd', 'incr']
const valueBytes = 100
const stringTargets = { 1: 0.85, 16: 1, 100: 1.25 }

const logged = { redisLogs: true, tests: testsOf(['set'], stringTargets, 0.6) }

const parts: Readonly<Record<string, (options: PartOptions) => Promise<Findings>>> = {
  strings: async (options) =>
    joinFindings([
      await runSuite({ part: 'strings', title: '100 B', valueBytes, tests: testsOf(strings, stringTargets) }, options),
      await runSuite(
        { part: 'strings', title: '1 KB', valueBytes: 1000, tests: testsOf(strings, stringTargets) },
        options,
      ),
    ]),
  get: (options) => runSuite({ part: 'get', valueBytes, tests: testsOf(['get'], { 100: 1.4 }) }, options),
  // Like `strings`, at equal durability: acknowledged writes survive a process crash.
  logged: async (options) =>
    joinFindings([
      await runSuite({ part: 'logged', title: '100 B', valueBytes, ...logged }, options),
      await runSuite({ part: 'logged', title: '1 KB', valueBytes: 1000, ...logged }, options),
    ]),
  durable: async (options) => {
    const synced = { part: 'durable', durable: true }
    return joinFindings([
      await runSuite(
        { ...synced, title: '100 B', valueBytes, tests: testsOf(['set'], { 1: 1, 16: 1.3 }, 0.6) },
        options,
      ),
      await runSuite(
        { ...synced, title: '1 KB', valueBytes: 1000, tests: testsOf(['set'], { 16: 1.2 }, 0.6) },
        options,
      ),
    ])
  },
  collections: (options) =>
    runSuite({ part: 'collections', valueBytes, tests: testsOf(collections, { 1: 0.7, 16: undefined }, 0.7) }, options),
  tls: (options) =>
    runSuite({ part: 'tls', valueBytes, tls: true, tests: testsOf(strings, { 1: 0.8, 16: 0.95 }, 0.6) }, options),
  node: nodeTargets,
}

export const redis: Bench = {
  name: 'redis',
  question: 'How does the Redis protocol server compare with redis-server in throughput?',
  parts: Object.keys(parts),
  keysMin: 10_000,
  peers: ['valkey'],
  run(options): Promise<Findings> {
    const partOptions: PartOptions = {
      keys: options.keys ?? (options.quick ? 100_000 : 1_000_000),
      rounds: options.rounds ?? (options.quick ? 2 : 5),
      scale: options.quick ? 0.2 : 1,
      note: options.note,
      ...(options.peers?.includes('valkey') && { valkey: condaProgram('valkey-server') ?? 'valkey-server' }),
    }
    return withPageCache(options, async () => {
      const found: Findings[] = []
      for (const [name, run] of Object.entries(parts)) {
        if (isSelected(options, name)) found.push(await run(partOptions))
      }
      return joinFindings(found)
    })
  },
}
