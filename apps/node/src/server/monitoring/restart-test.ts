/**
 * Finds what would keep a running server from starting again. It looks at the files that a start reads, off the event
 * loop, and reads one only after it has changed. Manual: docs/operating/surroundings.md
 */

import { accessSync, constants } from 'node:fs'
import { stat } from 'node:fs/promises'
import { messageOf, second } from '@orbitkv/base'
import { createAccessRegistry } from '@orbitkv/redis'
import { everyAsync } from '@orbitkv/runtime'
import { type Configuration, faultsLine, loadConfig } from '../../config/load.ts'
import { whyUnreadable } from '../../config/operator-file.ts'
import { accessOf } from '../access.ts'
import { certificateProblems } from '../certificates.ts'
import type { WorkerContext } from '../component.ts'

const testMs = 2 * second

/** `check` throws if a start would fail. An empty path is not in use. */
type Need = readonly [name: string, path: string, check: (path: string) => unknown]

/** Returns a function that gives the cause and the remedy, if there is a problem. Get it with `worker.shared(restartTest)`. */
export function restartTest(worker: WorkerContext): () => string | undefined {
  const needs = needsOf(worker).filter(([, path]) => path !== '')
  const states = new Map<string, string>()
  const problems = new Map<string, string>()
  const test = async (): Promise<void> => {
    for (const [name, path, check] of needs) {
      const state = await stateOf(path)
      const hasChanged = state !== (states.get(name) ?? state)
      states.set(name, state)
      if (!hasChanged && !(problems.has(name) && state === 'ENOENT')) continue
      try {
        await check(path)
        problems.delete(name)
      } catch (error) {
        problems.set(name, `restore ${name}: ${messageOf(error)}`)
      }
    }
  }
  const timer = everyAsync(worker.clock, testMs, test)
  worker.onStop(() => timer.cancel())
  return () => {
    const all = [...problems.values(), ...worker.shared(certificateProblems).values()]
    return all.length === 0 ? undefined : `it would fail after a restart; ${all.join('; ')}`
  }
}

function needsOf({ config, env }: WorkerContext): Need[] {
  const isStored = config.get('persistence.backend') !== 'memory'
  const checkOrders = async (path: string): Promise<void> => {
    const [problem] = (await import('../../config/orders-file.ts')).checkOrdersFile(path)
    if (problem !== undefined) throw new Error(problem)
  }
  const checkKey = async (): Promise<unknown> =>
    (await import('../../directory/backup/repository.ts')).readKey(config, env)
  return [
    ['the configuration file', config.file ?? '', () => checkConfigFile(config)],
    ['redis.acl_file', config.get('redis.acl_file'), () => createAccessRegistry(accessOf(config))],
    ['backup.key_file', config.get('backup.target') && config.get('backup.key_file'), checkKey],
    ['orders.file', config.get('orders.file'), checkOrders],
    ['actors.module', config.get('actors.module'), (path) => accessSync(path, constants.R_OK)],
    [
      'the data directory, its owner and its mode',
      isStored ? config.get('persistence.mmap.data_dir') : '',
      (path) => accessSync(path, constants.R_OK | constants.W_OK | constants.X_OK),
    ],
  ]
}

/** A pipe can be read only once, so it never counts as changed. */
export function stateOf(path: string): Promise<string> {
  return stat(path).then((status) => (status.isFIFO() ? 'pipe' : `${status.ino} ${status.ctimeMs}`), whyUnreadable)
}

/** Checks the file together with the variables and flags that the server was started with. */
function checkConfigFile({ file, values }: Configuration): void {
  const overrides = [...values.values()]
    .filter(({ origin }) => origin.kind === 'environment' || origin.kind === 'flag')
    .map(({ key, value }) => ({ flag: { name: key.path, configKey: key.path }, raw: value }))
  const { faults } = loadConfig({ env: {}, folder: '.', args: { text: () => file, overrides: () => overrides } })
  const ofFile = faults.filter(({ origin }) => origin.kind === 'file')
  if (ofFile.length > 0) throw new Error(faultsLine(ofFile))
}
