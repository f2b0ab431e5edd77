/** `npm run figures`: measures what the manual quotes, saves it in results.json, and makes the pages from that file. */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { root } from '../../tools/toolchain.mjs'
import { describeMachine } from '../harness/machine.ts'
import { fleetResult } from './fleet.ts'
import { currentCommit, flawOfConditions, machineText, measure } from './measure.ts'
import { render } from './pages.ts'
import { installPeers, versionsOf } from './peers.ts'
import { readResults, resultsPath, writeResults } from './results.ts'
import { type RunName, runs } from './runs.ts'

const allNames = Object.keys(runs) as RunName[]

const usage = `usage: npm run figures -- [options] [NAME...]

Without a name, it measures every run but the long ones. It needs Linux, root and an idle machine.

${allNames.map((name) => `  ${name.padEnd(13)} ${String(runs[name].seconds).padStart(4)} s  ${runs[name].args}`).join('\n')}

  --render      measure nothing, and make the pages from results.json
  --fleet FILE  measure nothing, and record what npm run test:fleet has just printed at this commit, on this machine
  --trial       check at a small size that the runs work, and change no tracked file
  --force       measure with uncommitted changes or on a busy machine; the pages then say so
  --help        print this help

Exit code: 0 on success, 1 if a run failed or a figure is missing, 2 if nothing was started.`

const note = (text: string): void => console.error(`figures: ${text}`)

async function main(): Promise<number> {
  const flag = { type: 'boolean', default: false } as const
  const { values: flags, positionals } = parseArgs({
    allowPositionals: true,
    options: { render: flag, fleet: { type: 'string' }, trial: flag, force: flag, help: flag },
  })
  if (flags.help) {
    console.log(usage)
    return 0
  }
  const unknown = positionals.find((name) => !Object.hasOwn(runs, name))
  if (unknown !== undefined) throw new Error(`there is no run ${unknown}; see --help`)
  const names = positionals.length > 0 ? (positionals as RunName[]) : allNames.filter((name) => !runs[name].isLong)
  const path = flags.trial ? join(root, '.cache/figures-trial.json') : resultsPath
  const problems: string[] = []
  if (flags.fleet !== undefined) {
    const date = new Date().toISOString().slice(0, 10)
    const origin = { commit: currentCommit(), date, machine: machineText(describeMachine()) }
    writeResults(path, { ...readResults(path), ...fleetResult(readFileSync(flags.fleet, 'utf8'), origin) })
  } else if (!flags.render) {
    installPeers(note)
    // A missing peer must not be found halfway.
    versionsOf(names.flatMap((name) => runs[name].peers))
    const flaw = flags.trial || flags.force ? undefined : await flawOfConditions()
    if (flaw !== undefined) throw new Error(`the figures would be ${flaw}; --force measures them anyway`)
    problems.push(...(await measureAll(names, path, flags.trial)))
  }
  const { files, missing } = render(readResults(path))
  if (!flags.trial) for (const [file, text] of files) writeFileSync(join(root, file), text)
  problems.push(...missing.map((key) => `no value for ${key}`))
  for (const problem of problems) note(problem)
  return problems.length === 0 ? 0 : 1
}

/** Saves each result as soon as it is measured. A run that fails keeps its earlier result. Returns the problems. */
async function measureAll(names: readonly RunName[], path: string, isTrial: boolean): Promise<string[]> {
  mkdirSync(join(path, '..'), { recursive: true })
  const interruption = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interruption.abort())
  const problems: string[] = []
  for (const [index, name] of names.entries()) {
    const secondsLeft = names.slice(index).reduce((sum, one) => sum + runs[one].seconds, 0)
    if (!interruption.signal.aborted)
      note(isTrial ? name : `${name}; about ${Math.ceil(secondsLeft / 60)} min are left`)
    try {
      interruption.signal.throwIfAborted()
      const result = await measure(runs[name], isTrial, interruption.signal)
      writeResults(path, { ...readResults(path), [name]: result })
      note(`${name} took ${result.seconds} s`)
      if (!isTrial && result.flaw !== undefined) problems.push(`${name} was ${result.flaw}`)
    } catch (error) {
      problems.push(`${name} has no new result: ${(error as Error).message}`)
    }
  }
  return problems
}

try {
  process.exitCode = await main()
} catch (error) {
  console.error(`error: ${(error as Error).message}`)
  process.exitCode = 2
}
