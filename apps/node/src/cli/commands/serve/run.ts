/** `orbit serve`: starts the server, prints its addresses, and shuts it down gracefully. */

import { formatDuration } from '@orbitkv/base'
import { DiskMonitor, keepAllocatorTrimmed, realDisk, realNetwork, type Timer } from '@orbitkv/runtime'
import { recordDataDirectory } from '../../../config/image.ts'
import { unusedKeyWarnings } from '../../../config/unused-keys.ts'
import { privateTmpErrors, unwritableSettings } from '../../../config/written-paths.ts'
import { allowingCreation } from '../../../directory/creation.ts'
import type { NodeOptions } from '../../../server/component.ts'
import { openDataDirectory, withStoredBackend, withStoredNodeId } from '../../../server/data-directory.ts'
import { fitHeapsToBudget } from '../../../server/heap-budget.ts'
import { makeLogger } from '../../../server/log.ts'
import { prioritizeEventLoops } from '../../../server/loop-priority.ts'
import { requestReload } from '../../../server/reload.ts'
import { startServer } from '../../../server/server.ts'
import { harmOf } from '../../../server/verdict/refusals.ts'
import { type Examine, verdictOf } from '../../../server/verdict/verdict.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { announce } from './announce.ts'
import { killIfDiskHangs } from './hung-stop.ts'

/** The start reads the files and opens the ports itself. Once it serves, verdict/watch.ts asks for the rest of the verdict. */
const beforeStart: Examine = async ({ name }, find) => (name === 'directory' ? find() : undefined)

export async function serve(given: Context): Promise<number> {
  const isNew = given.args.on('new')
  const context = {
    ...given,
    config: withStoredNodeId(withStoredBackend(isNew ? allowingCreation(given.config) : given.config, realDisk())),
  }
  const { config, clock, env, interrupts, notes } = context
  const logger = makeLogger({
    notes,
    clock,
    format: config.get('log.format'),
    level: config.get('log.level'),
    debug: (env.ORBIT_DEBUG ?? '') !== '',
  })
  for (const warning of unusedKeyWarnings(config.values, env)) logger.log('warn', warning)
  interrupts.onHangup(requestReload)
  interrupts.markConfigured()
  for (const error of privateTmpErrors(config)) throw error
  const verdict = await verdictOf(config, { env, clock, asker: 'start', isNew, examine: beforeStart })
  const { refusals, ofStorage: startWarnings } = verdict
  for (const { error, cause } of refusals) {
    if (cause === 'settings' && harmOf(error) !== undefined) throw error
    // The start meets the other refusals itself, with their own errors. That of a port does not name the other listener.
    if (cause === 'settings') logger.log('error', error.message)
  }
  for (const { kind, text } of startWarnings) logger.tell('warn', text, { kind })
  await prioritizeEventLoops()
  fitHeapsToBudget(config, clock, interrupts.signal)
  const options = {
    config,
    network: realNetwork,
    clock,
    logger,
    env,
    startWarnings,
    isNew,
    signal: interrupts.signal,
    // The workers log their own progress.
    recovering: () => {},
  }
  const diskMonitor = new DiskMonitor({ clock, workerCount: config.get('server.workers') })
  let deadline: Timer | undefined
  const beginStop = (): void => {
    deadline ??= killIfDiskHangs(options, diskMonitor)
  }
  void untilStopped(context).then(beginStop)
  const trims = keepAllocatorTrimmed(clock)
  try {
    return await run(context, options, { diskMonitor, beginStop })
  } finally {
    trims.cancel()
    deadline?.cancel()
  }
}

async function run(
  context: Context,
  options: NodeOptions,
  { diskMonitor, beginStop }: { diskMonitor: DiskMonitor; beginStop: () => void },
): Promise<number> {
  const { config, interrupts } = context
  const { logger } = options
  const disk = diskMonitor.watch(realDisk(), config.get('persistence.mmap.data_dir'))
  const server = await startServer(options, await openDataDirectory(options, disk), diskMonitor)
  for (const error of unwritableSettings(config)) logger.log('error', 'a directory is unusable', error)
  await recordDataDirectory(config, options.env)
  await announce(context, server)
  logger.tell('info', 'ready', {
    url: server.listenersByWorker[0]?.redis?.url ?? '',
    data: dataOf(context),
    keys: (await server.report()).keysLive,
    ...(server.layout.kind === 'sharded' || server.workers.length > 1 ? { workers: server.workers.length } : {}),
  })
  if (options.env.NOTIFY_SOCKET) await notifySystemd(options)
  const failure = await Promise.race([untilStopped(context), server.failure])
  if (failure !== undefined) {
    logger.log('error', 'stopping after a fatal error', failure)
    beginStop()
    await server.stop()
    throw failure
  }
  const deadlineMs = config.get('server.drain_timeout')
  const { connections } = await server.report()
  logger.tell('info', 'stopping', { signal: interrupts.first ?? '', connections, within: formatDuration(deadlineMs) })
  await server.close(deadlineMs)
  logger.tell('info', 'stopped')
  return exitCodes.ok.code
}

/** Tells systemd that the server has started. Its socket takes datagrams, which Node cannot send. */
async function notifySystemd({ env, logger }: NodeOptions): Promise<void> {
  const { execFile } = await import('node:child_process')
  execFile('systemd-notify', ['--ready'], { env }, (error) => {
    if (error) logger.log('warn', 'cannot tell systemd that the server has started', error)
  })
}

/** Resolves on the first interrupt. A second one exits the process immediately (main.ts). */
function untilStopped({ interrupts }: Context): Promise<void> {
  const { signal } = interrupts
  if (signal.aborted) return Promise.resolve()
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve(), { once: true }))
}

function dataOf({ config }: Context): string {
  return config.get('persistence.backend') === 'memory' ? 'memory' : config.get('persistence.mmap.data_dir')
}
