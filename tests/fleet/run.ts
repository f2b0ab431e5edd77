/**
 * Takes a cluster of real processes in three zones through its duties, beside a writer that checks every acknowledged
 * call. It prints a JSON line for each step and each timed call, and its progress on standard error. It needs Linux.
 *
 *   npm run test:fleet -- NODES [--upgrade] [--steps idle,calls,lose-node,lose-zone,restart-etcd,grow,drain,restore]
 *     --stagger MS             the least time between two starts; default: 0. Only a few nodes start at once
 *     --election-timeout MS    default: 2000, as in the product
 *     --replace-after SECONDS  default: 60, as in the product; raise it if a zone takes longer to return
 *     --shards COUNT           default: the product's, for this many nodes
 *     --restore-onto NODES     default: NODES
 *     --settle SECONDS         the pause before the step `idle` measures; default: 8
 *     --patience SECONDS       the limit of each wait; default: 120, plus 2 for each node
 *     --logs FOLDER            default: a temporary folder, which is kept only after a failure
 *
 * The nodes host actors only if a step needs the writer, and make backups only if the step `restore` is chosen.
 */

import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { messageOf } from '@orbitkv/base'
import { missingEtcd } from '../cluster/harness.ts'
import { root } from '../support/files.ts'
import { checkoutOf, lastRelease } from '../upgrade/checkouts.ts'
import { bundle, Fleet, say, zones } from './fleet.ts'
import { quietSteps, type Run, type StepName, steps } from './steps.ts'
import { Meter } from './usage.ts'
import { Writer } from './writer.ts'

const text = { type: 'string' } as const
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    upgrade: { type: 'boolean' },
    steps: text,
    stagger: text,
    'election-timeout': text,
    'replace-after': text,
    shards: text,
    'restore-onto': text,
    settle: text,
    patience: text,
    logs: text,
  },
})

function refuse(reason: string): never {
  console.error(`test:fleet: ${reason}`)
  process.exit(2)
}

function integer(name: string, given: string | number | undefined, min: number): number {
  const number = Number(given)
  return Number.isInteger(number) && number >= min
    ? number
    : refuse(`${name} must be a whole number of at least ${min}`)
}

const size = integer('the number of nodes', positionals[0], zones.length)
const optional = (Object.keys(steps) as StepName[]).filter((name) => name !== 'form' && name !== 'upgrade')
const wanted = values.steps?.split(',').filter((name) => name !== '') ?? optional
if (!wanted.every((name) => optional.some((known) => known === name))) refuse(`--steps takes some of ${optional}`)
if (missingEtcd) refuse(missingEtcd)
const chosen: StepName[] = [
  'form',
  ...(values.upgrade ? ['upgrade' as const] : []),
  ...optional.filter((name) => wanted.includes(name)),
]
const settings = {
  staggerMs: integer('--stagger', values.stagger ?? 0, 0),
  electionTimeoutMs: integer('--election-timeout', values['election-timeout'] ?? 2000, 200),
  patienceMs: 1000 * integer('--patience', values.patience ?? 120 + 2 * size, 1),
  hasActors: chosen.some((name) => !quietSteps.includes(name)),
}
const replaceAfter = `${integer('--replace-after', values['replace-after'] ?? 60, 1)}s`
const shards = integer('--shards', values.shards ?? 0, 0)
const restoredSize = integer('--restore-onto', values['restore-onto'] ?? size, 1)
const settleMs = 1000 * integer('--settle', values.settle ?? 8, 0)

const checkout = values.upgrade ? checkoutOf(lastRelease) : root
for (const one of new Set([root, checkout])) await bundle(one)
const logs = values.logs ?? mkdtempSync(join(tmpdir(), 'orbit-fleet-logs-'))
const backups = mkdtempSync(join(tmpdir(), 'orbit-fleet-backups-'))
mkdirSync(logs, { recursive: true })

const { promise: fault, reject: fail } = Promise.withResolvers<never>()
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => fail(new Error(`received ${signal}`)))
const env = {
  ORBIT_CLUSTER_REPLACE_AFTER: replaceAfter,
  ORBIT_CLUSTER_SHARDS: String(shards),
  ...(chosen.includes('restore') && { ORBIT_BACKUP_TARGET: backups }),
}
const run: Run = {
  fleet: new Fleet({ ...settings, size, checkout, env, logPrefix: `${logs}/`, onFault: fail }),
  writer: new Writer(fail),
  restoredSize,
  settleMs,
  print: (figures) => console.log(JSON.stringify({ nodes: size, ...figures })),
}

async function take(name: StepName): Promise<void> {
  const { writer } = run
  const isQuiet = quietSteps.includes(name)
  await (isQuiet ? writer.stop() : writer.start(run.fleet))
  say(name)
  const meter = new Meter(run.fleet)
  const figures = await steps[name](run)
  const usage = meter.read(run.fleet)
  const checked = isQuiet ? {} : await writer.progress().then(() => writer.check())
  run.print({ step: name, ...usage, ...figures, ...checked })
}

run.print({ steps: chosen, ...settings, hasBackups: chosen.includes('restore'), replaceAfter })
let step = chosen[0]
try {
  for (step of chosen) await Promise.race([take(step), fault])
  await Promise.race([run.fleet.untilHealthy(), fault])
  say(`the cluster is healthy, and nothing is lost${process.exitCode ? ', but a timed call failed' : ''}`)
} catch (error) {
  console.error(error)
  run.print({ step, failed: messageOf(error).slice(0, 500) })
  process.exitCode = 1
}
await run.fleet.close()
rmSync(backups, { recursive: true, force: true })
if (values.logs === undefined && !process.exitCode) rmSync(logs, { recursive: true })
else say(`the logs are in ${logs}`)
process.exit()
