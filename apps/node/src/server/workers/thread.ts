/** The entry point of a worker thread, started by spawn.ts. */

import { parentPort, workerData } from 'node:worker_threads'
import type { Family } from '@orbitkv/metrics'
import { toPlainError } from '@orbitkv/routing'
import { realClock, realNetwork } from '@orbitkv/runtime'
import { configKeys } from '../../config/keys.ts'
import { Configuration } from '../../config/load.ts'
import { cliErrors } from '../../errors.ts'
import { loadComponents } from '../components/index.ts'
import { makeRemoteLogger } from '../log.ts'
import { channelOver } from './ports.ts'
import type { ControlRequest, ThreadEvent, ThreadSetup } from './spawn.ts'
import { LocalWorker, type WorkerOptions } from './worker.ts'

const setup = workerData as ThreadSetup
const starting = new AbortController()
const options: WorkerOptions = {
  config: configurationOf(setup),
  env: setup.env,
  startWarnings: setup.startWarnings,
  isNew: setup.isNew,
  clock: realClock,
  network: realNetwork,
  logger: makeRemoteLogger(
    (level, message, fields) => emit({ kind: 'log', line: [level, message, { ...fields, worker: setup.index }] }),
    (setup.env.ORBIT_DEBUG ?? '') !== '',
  ),
  signal: starting.signal,
  nodeMetrics: () => control.call(['metrics']) as Promise<Family[]>,
  recovering: (bytesDone, bytesTotal) => emit({ kind: 'recovering', bytesDone, bytesTotal }),
  stillOpening: () => emit({ kind: 'opening' }),
  fail: (error) => emit({ kind: 'failed', error: toPlainError(error) }),
}
const worker = new LocalWorker(options, setup, await loadComponents(options.config, options.env))
const control = channelOver<ControlRequest, unknown>(setup.control, ([method, argument]) => {
  if (method === 'abort') return starting.abort(cliErrors.interrupted({ next: 'the server has not started' }))
  return method === 'ping' ? undefined : worker[method](argument as never)
})

function emit(event: ThreadEvent): void {
  parentPort!.postMessage(event)
}

function configurationOf({ values, configFile }: ThreadSetup): Configuration {
  const keys = new Map(configKeys.map((key) => [key.path, key]))
  const effective = new Map(values.map(([path, value, origin]) => [path, { key: keys.get(path)!, value, origin }]))
  return new Configuration(configFile, [], [], effective)
}
