/**
 * The component that keeps the verdict of a running server current. It judges the configuration that a restart would read: the
 * present contents of the file, with the variables and flags of this run. It looks at the files that this configuration
 * names, off the event loop, and reads one only after it has changed. Manual: docs/operating/server.md
 *
 * Every worker judges whether the next start succeeds, because each reports its own health. Worker 0 also reports the warnings.
 */

import { accessSync, constants, existsSync } from 'node:fs'
import { Mutex, messageOf, second } from '@orbitkv/base'
import { everyAsync } from '@orbitkv/runtime'
import { type Configuration, type Env, faultsLine, loadConfig } from '../../config/load.ts'
import { stateOf } from '../../config/operator-file.ts'
import { accessRegistry } from '../access.ts'
import { certificateProblems } from '../certificates.ts'
import type { Component, WorkerContext } from '../component.ts'
import { portsOf } from '../listener.ts'
import { nodeWarnings, type Warning } from '../monitoring/warnings.ts'
import { onReload } from '../reload.ts'
import { type Running, settingsOf } from './changes.ts'
import { fileChecks } from './files.ts'
import { recordRunning } from './in-force.ts'
import { type Examine, type Part, type Refusal, type Verdict, verdictOf } from './verdict.ts'

const judgeMs = 2 * second
const dataKey = 'persistence.mmap.data_dir'
const certificateKey = /\.(tls|coordinator)_\w+_file$/

/** Returns a function that gives the cause and the remedy, if there is a problem. Get it with `worker.shared(restartTest)`. */
export function restartTest(worker: WorkerContext): () => string | undefined {
  const watch = worker.shared(verdictWatch)
  return () => watch.problem
}

function verdictWatch(worker: WorkerContext): VerdictWatch {
  return new VerdictWatch(worker)
}

export function start(worker: WorkerContext): Component {
  if (worker.index !== 0) return {}
  const { config, layout, logger } = worker
  const watch = worker.shared(verdictWatch)
  const warnings = worker.shared(nodeWarnings)
  const source = async (): Promise<readonly Warning[]> => watch.warnings
  warnings.sources.push(source)
  const report = (): Promise<void> => watch.judge().then(() => warnings.refresh(source))
  const reload = async (): Promise<void> => {
    await report()
    const settings = watch.editedSettings.join(' ')
    if (settings !== '')
      logger.tell('warn', 'a reload applies no settings; restart the server to apply them', { settings })
  }
  onReload(worker, () => void reload())
  const ports = portsOf(config, layout.kind === 'sharded').map(({ port }) => port)
  const writes = new Mutex()
  const record = (running: () => Running | undefined): Promise<void> =>
    writes
      .run(() => recordRunning(config, running()))
      .catch((error: unknown) =>
        logger.log('warn', 'cannot record the settings in force, so `orbit config check` will not know them', error),
      )
  return {
    async joined() {
      const registry = worker.shared(accessRegistry)
      const settings = settingsOf(config)
      let version: number | undefined
      const update = async (): Promise<void> => {
        if (version === registry.version) return
        version = registry.version
        watch.inForce = { settings, ports, users: layout.kind === 'cluster' ? undefined : registry.record }
        await record(() => watch.inForce)
      }
      worker.onStop(() => record(() => undefined))
      if (layout.kind !== 'cluster') worker.onStop(registry.users.subscribe(() => void update()))
      await update()
      void report()
    },
  }
}

class VerdictWatch {
  /** Once it is set, the verdict covers access and changes too. */
  inForce: Running | undefined
  readonly #worker: WorkerContext
  readonly #turns = new Mutex()
  /** The last result of each part, and the state of its file and configuration at that time. */
  readonly #results = new Map<string, { state: string; config: Configuration; result: unknown; isSkipped?: true }>()
  #next: Configuration
  #verdict: Verdict | undefined
  /** What keeps the server from starting again, although the verdict cannot be asked or does not look at it. */
  #obstacles: { configuration?: string | undefined; directory?: string | undefined } = {}
  /** Why the last verdict could not be renewed. */
  #failure: string | undefined
  #waiting: Promise<void> | undefined

  constructor(worker: WorkerContext) {
    this.#worker = worker
    this.#next = worker.config
    const timer = everyAsync(worker.clock, judgeMs, () => this.judge())
    worker.onStop(() => timer.cancel())
  }

  get problem(): string | undefined {
    const { config } = this.#worker
    const isReplaced = (path: string): boolean =>
      path !== '' &&
      [...config.values.keys()].some(
        (key) => certificateKey.test(key) && config.get(key) === path && this.#next.get(key) !== path,
      )
    const problems = this.#verdict?.refusals.filter(isProblem) ?? []
    const isCertificate = ({ key }: Refusal): boolean => certificateKey.test(key)
    const renewals = [...this.#worker.shared(certificateProblems).values()].filter(
      ({ paths }) => !paths.some(isReplaced),
    )
    const all = [
      this.#obstacles.configuration,
      ...problems.filter((one) => !isCertificate(one)).map(textOf),
      this.#obstacles.directory,
      ...problems.filter(isCertificate).map(textOf),
      ...renewals.map(({ text }) => text),
    ].filter((text) => text !== undefined)
    return all.length === 0 ? undefined : `it would fail after a restart; ${all.join('; ')}`
  }

  /** The settings that a restart would change. One that fails changes none. */
  get editedSettings(): readonly string[] {
    const willStart = this.#verdict?.refusals.length === 0 && this.#obstacles.configuration === undefined
    return (willStart && this.#verdict?.changes?.settings) || []
  }

  get warnings(): Warning[] {
    const { refusals = [] } = this.#verdict ?? {}
    const failures = refusals.filter((one) => !isProblem(one)).map((one) => `the next start would fail: ${textOf(one)}`)
    if (this.#failure !== undefined) failures.push(this.#failure)
    const edited = this.editedSettings.join(', ')
    const ofEdits: Warning = { kind: 'settings', text: `a restart would apply the edit of ${edited}`, isExpected: true }
    return [...failures.map((text): Warning => ({ kind: 'next-start', text })), ...(edited ? [ofEdits] : [])]
  }

  /** Calls that wait for their turn share it. It never rejects. */
  judge(): Promise<void> {
    this.#waiting ??= Promise.resolve().then(() =>
      this.#turns.run(async () => {
        this.#waiting = undefined
        await this.#judge()
      }),
    )
    return this.#waiting
  }

  async #judge(): Promise<void> {
    const { config, env, clock } = this.#worker
    const { inForce } = this
    const configuration = await this.#obstacle('the configuration file', config.file ?? '', () => {
      this.#next = configAfterRestart(config, env)
    })
    const next = this.#next
    const path = next.get('persistence.backend') === 'memory' ? '' : next.get(dataKey)
    const directory = await this.#obstacle('the data directory, its owner and its mode', path, () => {
      // A start creates a directory that is new.
      if (path === config.get(dataKey) || existsSync(path))
        accessSync(path, constants.R_OK | constants.W_OK | constants.X_OK)
    })
    this.#obstacles = { configuration, directory }
    const examine: Examine = (part, find) => this.#examine(part, find)
    const running = inForce && { config, registry: this.#worker.shared(accessRegistry) }
    const isRunning = next.get(dataKey) === config.get(dataKey)
    const situation = { env, clock, examine, running, inForce, isRunning, heldPorts: inForce?.ports }
    try {
      this.#verdict = await verdictOf(next, { ...situation, asker: 'server' })
      this.#failure = undefined
    } catch (error) {
      this.#failure = `cannot tell whether the next start would succeed: ${messageOf(error)}`
    }
  }

  /** Runs `test` whenever the file has changed, and gives its failure. */
  async #obstacle(name: string, file: string, test: () => void): Promise<string | undefined> {
    if (file === '') return undefined
    const state = `${file} ${await stateOf(file)}`
    const last = this.#results.get(name)
    if (state === last?.state) return last.result as string | undefined
    let result: string | undefined
    try {
      // At first it is as the start has found it.
      if (last !== undefined || this.#next !== this.#worker.config) test()
    } catch (error) {
      result = `restore ${name}: ${messageOf(error)}`
    }
    this.#results.set(name, { state, config: this.#next, result })
    return result
  }

  /** Runs a part only if its file or the configuration has changed. */
  async #examine<Result>({ name, file }: Part, find: () => Result | Promise<Result>): Promise<Result | undefined> {
    const { config } = this.#worker
    const next = this.#next
    const check = fileChecks.find(({ key }) => key === name)
    const isInUse = check === undefined ? file === undefined && next === config : file === config.text(check.key)
    // The renewal of the certificates and the audit log watch the files that are in use.
    if (isInUse && (check?.isWarning !== undefined || certificateKey.test(name))) return undefined
    const state = file === undefined ? '' : await stateOf(file)
    if (state === 'pipe') return undefined
    const last = this.#results.get(name)
    const isUnchanged = last === undefined ? next === config : last.state === state
    // What has served the start and is unchanged needs no test.
    if (isInUse && isUnchanged && (last === undefined || last.isSkipped)) {
      this.#results.set(name, { state, config: next, result: undefined, isSkipped: true })
      return undefined
    }
    const isKnown = last?.state === state && last.config === next && !last.isSkipped
    if (isKnown && !this.#mayHaveEnded(name, state)) return last.result as Result
    const result = await find()
    this.#results.set(name, { state, config: next, result })
    return result
  }

  /** A port may have become free, a missing file may have lacked only its directory, and a certificate's fault may lie in its key. */
  #mayHaveEnded(name: Part['name'], state: string): boolean {
    const refusals = this.#verdict?.refusals ?? []
    if (name === 'machine') return refusals.some(({ cause }) => cause === 'machine' || cause === 'address')
    return (state === 'ENOENT' || name.endsWith('_cert_file')) && refusals.some(({ key }) => key === name)
  }
}

/** Whether it counts against the server's health. The other refusals are warnings. */
function isProblem({ key, error, cause }: Refusal): boolean {
  if (cause !== 'file') return cause === 'layout'
  return fileChecks.find((one) => one.key === key)?.isWarning?.(error) !== true
}

function textOf({ key, error, cause }: Refusal): string {
  if (cause === 'file') return `restore ${key}: ${messageOf(error)}`
  if (cause === 'layout') return `restore the configuration file: ${key}: ${error.message}`
  return cause === 'settings' ? error.message : `${key}: ${error.message}`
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
