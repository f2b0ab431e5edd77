/**
 * Finds what would keep a running server from starting again. It judges the configuration that a restart would read: the
 * present contents of the file, with the variables and flags of this run. It looks at the files that this configuration
 * names, off the event loop, and reads one only after it has changed. Manual: docs/operating/surroundings.md
 */

import { accessSync, constants, existsSync } from 'node:fs'
import { messageOf, second } from '@orbitkv/base'
import { everyAsync } from '@orbitkv/runtime'
import { type Configuration, type Env, faultsLine, loadConfig } from '../../config/load.ts'
import { stateOf } from '../../config/operator-file.ts'
import { certificateProblems } from '../certificates.ts'
import type { WorkerContext } from '../component.ts'
import { type FileCheck, fileChecks, pathInUse } from '../file-checks.ts'
import { compareWithDirectory } from '../start-check.ts'
import { nodeWarnings, type Warning } from './warnings.ts'

const testMs = 2 * second
const dataKey = 'persistence.mmap.data_dir'

/** `check` throws if a start would fail. An empty path is not in use. */
type Need = readonly [name: string, path: string, check: (path: string) => unknown, isWarning?: FileCheck['isWarning']]

/** Returns a function that gives the cause and the remedy, if there is a problem. Get it with `worker.shared(restartTest)`. */
export function restartTest(worker: WorkerContext): () => string | undefined {
  const { config, env } = worker
  let next = config
  const states = new Map<string, string>()
  const problems = new Map<string, string>()
  const warnings = new Map<string, string>()
  /** A file is not read as long as it is the one with which the server started. */
  const test = async ([name, path, check, isWarning]: Need): Promise<void> => {
    const state = path && `${path} ${await stateOf(path)}`
    const hasChanged = state !== (states.get(name) ?? (next === config ? state : ''))
    states.set(name, state)
    // A certificate's fault may lie in its key.
    const hasFault = problems.has(name) || warnings.has(name)
    const mayHaveEnded = hasFault && (state.endsWith('ENOENT') || name.endsWith('_cert_file'))
    if (!hasChanged && !mayHaveEnded) return
    try {
      if (path !== '') await check(path)
      problems.delete(name)
      warnings.delete(name)
    } catch (error) {
      const [found, other] = isWarning?.(error) ? [warnings, problems] : [problems, warnings]
      other.delete(name)
      found.set(name, `restore ${name}: ${messageOf(error)}`)
    }
  }
  const checkConfig = (): void => {
    next = configAfterRestart(config, env)
    const { refusal, settingsRefusal } = compareWithDirectory(next)
    if (settingsRefusal === undefined) warnings.delete('settings')
    else warnings.set('settings', settingsRefusal.error.message)
    if (refusal !== undefined) throw new Error(`${refusal.key}: ${refusal.error.message}`)
  }
  const testAll = async (): Promise<void> => {
    await test(['the configuration file', config.file ?? '', checkConfig])
    for (const need of needsOf(next, worker)) await test(need)
  }
  const timer = everyAsync(worker.clock, testMs, testAll)
  worker.onStop(() => timer.cancel())
  const warningOf = (cause: string): Warning => ({ kind: 'next-start', text: `the next start would fail: ${cause}` })
  if (worker.index === 0) worker.shared(nodeWarnings).sources.push(async () => [...warnings.values()].map(warningOf))
  return () => {
    const isReplaced = (path: string): boolean =>
      path !== '' && certificateKeys(config).some((key) => config.get(key) === path && next.get(key) !== path)
    const certificates = [...worker.shared(certificateProblems).values()].filter(({ paths }) => !paths.some(isReplaced))
    const all = [...problems.values(), ...certificates.map(({ text }) => text)]
    return all.length === 0 ? undefined : `it would fail after a restart; ${all.join('; ')}`
  }
}

function needsOf(next: Configuration, { config }: WorkerContext): Need[] {
  const isStored = next.get('persistence.backend') !== 'memory'
  const checkDirectory = (path: string): void => {
    // A start creates a directory that is new.
    if (path === config.get(dataKey) || existsSync(path))
      accessSync(path, constants.R_OK | constants.W_OK | constants.X_OK)
  }
  const certificates = certificateKeys(next)
  const isCertificate = ({ key }: FileCheck): boolean => certificates.includes(key)
  // The renewal of the certificates and the audit log watch the files that are in use.
  const isWatched = (one: FileCheck): boolean =>
    next.get(one.key) === config.get(one.key) && (one.isWarning !== undefined || isCertificate(one))
  const needOf = (one: FileCheck): Need => {
    const { key, check, isWarning } = one
    return [key, isWatched(one) ? '' : pathInUse(next, key), (path) => check(path, next), isWarning]
  }
  return [
    ...fileChecks.filter((one) => !isCertificate(one)).map(needOf),
    ['the data directory, its owner and its mode', isStored ? next.get(dataKey) : '', checkDirectory],
    ...fileChecks.filter(isCertificate).map(needOf),
  ]
}

function certificateKeys({ values }: Configuration): string[] {
  return [...values.keys()].filter((key) => /\.(tls|coordinator)_\w+_file$/.test(key))
}

/** Loads the file again, together with the variables and flags that the server was started with. Throws if it has errors. */
function configAfterRestart({ file, values }: Configuration, env: Env): Configuration {
  const overrides = [...values.values()]
    .filter(({ origin }) => origin.kind === 'flag')
    .map(({ key, value, origin }) => ({ flag: { name: origin.label.slice(2), configKey: key.path }, raw: value }))
  const next = loadConfig({ env, folder: '.', args: { text: () => file, overrides: () => overrides } })
  if (next.faults.length > 0) throw new Error(faultsLine(next.faults))
  return next
}
