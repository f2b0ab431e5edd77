/** Measures one run of `npm run figures`, and checks the tree and the machine. No process or file outlives a run. */

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { root } from '../../tools/toolchain.mjs'
import { busyMs } from '../harness/process-stats.ts'
import type { Report } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { pages } from './pages.ts'
import { versionsOf } from './peers.ts'
import { type Result, valuesOf } from './results.ts'
import type { Run } from './runs.ts'

/** The files that the command itself writes. */
const outputs = ['bench/figures/results.json', 'docs/charts', ...pages]
const busyCoresMax = 0.25
const idleWaitSecondsMax = 20
/** A trial may share the machine with other work. */
const trialSecondsMax = 900
/** The time that a benchmark gets to remove its servers and control groups. */
const cleanUpMs = 10_000

/** Rejects if the benchmark fails, exceeds its timeout or is aborted. A missed target is no failure. */
export async function measure(run: Run, isTrial: boolean, signal: AbortSignal): Promise<Result> {
  const args = isTrial ? `${run.args} --quick --rounds 1 ${run.trialArgs ?? ''}`.trim() : run.args
  const commit = currentCommit()
  const flaw = isTrial ? 'a trial at a small size' : await flawOfConditions()
  signal.throwIfAborted()
  const startedMs = performance.now()
  const report = await runBench(args, isTrial ? trialSecondsMax : 3 * run.seconds + 60, signal)
  return {
    command: `npm run bench -- ${args}`,
    commit,
    date: report.startedAt.slice(0, 10),
    seconds: Math.round((performance.now() - startedMs) / 1000),
    machine: machineText(report.machine),
    peers: versionsOf(run.peers),
    ...(flaw !== undefined && { flaw }),
    values: valuesOf(report),
  }
}

export function currentCommit(): string {
  return `${git('rev-parse', '--short=8', 'HEAD')}${isDirty() ? '-dirty' : ''}`
}

export function machineText({ cpu, memory, disk, kernel, node }: Report['machine']): string {
  return `${cpu}, ${memory}, ${disk.split(' ')[0]}, ${kernel.split('-')[0]}, Node ${node.split(' ')[0]}`
}

/** Why a result that is measured now could not be published. It gives a busy machine some time to become idle. */
export async function flawOfConditions(): Promise<string | undefined> {
  if (isDirty()) return 'measured with uncommitted changes'
  for (let second = 0; second < idleWaitSecondsMax; second++) {
    const beforeMs = busyMs()
    await sleep(1000)
    if ((busyMs() - beforeMs) / 1000 <= busyCoresMax) return undefined
  }
  return 'measured on a busy machine'
}

async function runBench(args: string, timeoutSeconds: number, signal: AbortSignal): Promise<Report> {
  const folder = temporaryFolder('orbit-figures-')
  // PostgreSQL refuses to run as root, so its user must be able to reach its own folder in here.
  chmodSync(folder.path, 0o711)
  const child = spawn(
    process.execPath,
    [...process.execArgv, join(root, 'bench/main.ts'), ...args.split(' '), '--json'],
    {
      // Its own process group, which includes the servers that it starts.
      detached: true,
      env: { ...process.env, TMPDIR: folder.path },
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  )
  const signalGroup = (name: NodeJS.Signals): void => {
    try {
      process.kill(-child.pid!, name)
    } catch {
      // The group has no process left.
    }
  }
  const output = text(child.stdout)
  const exited = once(child, 'exit')
  const stop = AbortSignal.any([signal, AbortSignal.timeout(1000 * timeoutSeconds)])
  await Promise.race([exited, once(stop, 'abort')])
  const wasStopped = stop.aborted
  signalGroup('SIGTERM')
  await Promise.race([exited, sleep(cleanUpMs, undefined, { ref: false })])
  signalGroup('SIGKILL')
  folder.remove()
  const json = await output
  if (json.trimEnd().endsWith('\n}')) return JSON.parse(json.slice(json.search(/^\{$/m)))
  if (wasStopped) throw new Error(signal.aborted ? 'it was interrupted' : `it took more than ${timeoutSeconds} s`)
  throw new Error(`it ended with ${child.signalCode ?? child.exitCode} and no report`)
}

function isDirty(): boolean {
  return git('status', '--porcelain', '--', '.', ...outputs.map((path) => `:!${path}`)) !== ''
}

function git(...args: string[]): string {
  return execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim()
}
